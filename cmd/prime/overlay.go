package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/primebft/prime"
	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/internal/inject"
	"github.com/primebft/prime/cmd/internal/running"
	"github.com/primebft/prime/internal/lab/scenario"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/emulate"
	"github.com/primebft/prime/transport/emulate/wan"
	"github.com/primebft/prime/transport/overlay"
	"github.com/primebft/prime/transport/overlay/daemon"
)

// overlayCmd is prime overlay.
type overlayCmd struct {
	commandline.Profiling
	Dir    string `required:"" help:"The node's folder, for example net/n1, with the cluster.toml of the replicas in it."`
	Status bool   `help:"Do not run the node: ask the one that runs in this folder how it is."`
	JSON   bool   `name:"json" help:"With --status: as JSON."`
	Listen string `placeholder:"HOST:PORT" help:"Where to listen for neighbours, if not at the address in the topology."`
	Attach string `placeholder:"HOST:PORT" help:"Where to listen for replicas, if not 100 ports above that address."`
	Paths  int    `default:"2" help:"Ways without a common node on which every message goes: one more than nodes may be bad. 0: all ways there are."`
	WAN    string `name:"wan" placeholder:"topology|PROFILE|FILE" help:"For tests: emulate the links to other nodes, with the latencies and rates of the topology, or as prime run does with those of replicas."`
	Puppet bool   `hidden:"" help:"Obey prime lab on standard input, and note things on standard output."`

	faults *inject.Node
}

// Help is shown below the flags.
func (*overlayCmd) Help() string {
	return `Runs a node of an overlay network (docs/operate/overlay.md) until SIGINT or SIGTERM. It prints a line "ready"
on standard error once it serves replicas. Those of its site use it if their node.toml has overlay = "topology.toml" in
[network].

Example:
  prime topology make --dir net --cluster demo --sites 2
  prime overlay --dir net/n1
  prime overlay --dir net/n1 --status`
}

// Run runs a node, or asks one.
func (c *overlayCmd) Run(g *globals, on *commandline.Invocation) error {
	if c.Status {
		return c.ask(g)
	}
	if c.Paths < 0 || c.Paths > daemon.MaxPaths {
		return usageError(fmt.Errorf("--paths is %d: it must be 0..%d", c.Paths, daemon.MaxPaths))
	}
	return running.Unattended(on, func(on *commandline.Invocation, _ func() []prime.Trouble) error {
		return c.serve(globalsOf(on))
	})
}

// serve runs the node.
func (c *overlayCmd) serve(g *globals) error {
	stop, err := c.StartProfile()
	if err != nil {
		return err
	}
	defer stop()
	if c.Puppet {
		c.faults = inject.NewNode(g.out)
		defer c.faults.Notes.Close()
		ctx, end := context.WithCancel(g.ctx)
		g.ctx = ctx
		go func() {
			defer end() // whoever pulls the strings has let go
			scenario.Obey(g.in, c.faults.CarryOut, c.faults.Notes)
		}()
	}
	return daemon.Run(g.ctx, c.daemon(g))
}

// daemon is how the node runs.
func (c *overlayCmd) daemon(g *globals) daemon.Options {
	return daemon.Options{
		Dir: c.Dir, Listen: c.Listen, Attach: c.Attach, Paths: c.Paths, Logger: g.log,
		Prepare: func(o *overlay.NodeOptions) (err error) {
			o.Wrap, err = c.emulated(o.Topology, o.Self)
			if c.faults != nil {
				c.faults.Attach(o)
			}
			return err
		},
		Ready: func(n *overlay.Node) {
			if c.faults != nil {
				c.faults.Runs(n)
			}
			fmt.Fprintln(g.err, "ready")
		},
	}
}

// wrapper puts a transport around another one.
type wrapper = func(transport.Transport) (transport.Transport, error)

// emulated puts emulated links below the node, if that was asked for.
func (c *overlayCmd) emulated(t *topology.Topology, self int) (wrapper, error) {
	last := 0
	for _, n := range t.Nodes {
		last = max(last, n.ID)
	}
	o := emulate.Options{Self: self, Replicas: last, Seed: binary.LittleEndian.Uint64(t.Network[:])}
	if c.WAN == "topology" {
		return func(links transport.Transport) (transport.Transport, error) { return asPlanned(links, t, o) }, nil
	}
	p, err := inject.WANFlag{WAN: c.WAN}.WANProfile(max(2, last))
	if p == nil || err != nil {
		return nil, err
	}
	return func(links transport.Transport) (transport.Transport, error) { return emulate.Wrap(links, *p, o) }, nil
}

// asPlanned gives links the latencies and rates of the topology.
func asPlanned(links transport.Transport, t *topology.Topology, o emulate.Options) (transport.Transport, error) {
	e, err := emulate.Wrap(links, wan.Profile{}, o)
	if err != nil {
		return nil, err
	}
	for _, id := range t.Neighbours(o.Self) {
		l := t.Link(o.Self, id)
		if err := e.Set(o.Self, id, wan.Link{Delay: l.Least, Rate: wan.Rate{Bits: l.Rate}}); err != nil {
			return nil, err
		}
	}
	return e, nil
}

// ask prints how the node is that runs in the folder.
func (c *overlayCmd) ask(g *globals) error {
	s, err := daemon.Ask(context.Background(), c.Dir)
	if err != nil {
		return err
	}
	if c.JSON {
		return json.NewEncoder(g.out).Encode(s)
	}
	fmt.Fprintf(g.out, "node %d, start %d, topology %d\n\n", s.Node, s.Epoch, s.Serial)
	fmt.Fprintf(g.out, "%-6s %-22s %-10s %9s %7s %10s\n", "link", "address", "state", "round trip", "lost", "sent")
	for _, p := range s.Links {
		state := "up"
		if !p.Connected {
			state = "down"
		}
		fmt.Fprintf(g.out, "n%-5d %-22s %-10s %7.1f ms %7d %7.1f MB\n", p.ID, p.Address, state, p.RoundTrip, p.Lost,
			float64(p.SentBytes)/1e6)
		if !p.Connected && p.Why != "" {
			fmt.Fprintf(g.out, "       %s\n", p.Why)
		}
	}
	fmt.Fprintf(g.out, "\nreplicas here: %s; that can be reached: %s\n", list(s.Here), list(s.Present))
	x := s.Counts
	fmt.Fprintf(g.out, "passed over: %d copies, %d late, %d of unknown nodes, %d forged, %d of neighbours that forged\n",
		x.Copies, x.Late, x.Foreign, x.Forged, x.Ignored)
	for _, x := range s.Sources {
		if x.Dropped+x.Expired > 0 {
			fmt.Fprintf(g.out, "%s by n%d sends more than its share of a link: %d dropped, %d too late, %d sent\n",
				x.Replica, x.Node, x.Dropped, x.Expired, x.Sent)
		}
	}
	return nil
}

func list(ids []group.ID) string {
	if len(ids) == 0 {
		return "none"
	}
	return group.SetOf(ids...).String()
}
