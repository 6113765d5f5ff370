package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/primebft/prime"
	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/running"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/overlay"
	"github.com/primebft/prime/transport/overlay/daemon"
)

// overlayCmd is prime overlay.
type overlayCmd struct {
	commandline.Profiling
	Dir    string `required:"" placeholder:"DIR" help:"Node directory, for example net/n1. It must contain the replicas' cluster.toml."`
	Status bool   `help:"Show the status of the node that is running in --dir."`
	JSON   bool   `name:"json" help:"With --status: print JSON."`
	Listen string `placeholder:"HOST:PORT" help:"Address to listen on for other nodes. Default: the address in the topology."`
	Attach string `placeholder:"HOST:PORT" help:"Address to listen on for replicas. Default: the node's port + 100."`
	Paths  int    `default:"2" help:"Number of node-disjoint paths per message: one more than the faulty nodes to tolerate. 0: all paths."`
	WAN    string `name:"wan" placeholder:"topology|PROFILE|FILE" help:"For tests: emulate links with the topology's latencies and rates, or with a profile as in prime run."`
	Puppet bool   `hidden:"" help:"Accept fault-injection commands from prime lab on standard input, and report events on standard output."`
}

// Help is shown below the flags.
func (*overlayCmd) Help() string {
	return `Runs an overlay node (docs/operate/overlay.md) until SIGINT or SIGTERM. It prints the line "ready" on
standard error when it accepts replicas. A replica at the node's site uses the overlay if the [network] section of
its node.toml has overlay = "topology.toml".

--status exits with 1 if the node does not respond, or if all of its links are down.

Example:
  prime topology make --dir net --cluster demo --sites 2
  prime overlay --dir net/n1
  prime overlay --dir net/n1 --status`
}

// Run runs a node, or asks one.
func (c *overlayCmd) Run(g *globals, on *commandline.Invocation) error {
	if err := commandline.CheckFaultFlags(c.WAN, c.Puppet); err != nil {
		return err
	}
	if c.Status {
		return c.ask(g)
	}
	if c.Paths < 0 || c.Paths > daemon.MaxPaths {
		return usageError(fmt.Errorf("--paths %d: must be from 0 to %d", c.Paths, daemon.MaxPaths))
	}
	return running.Unattended(on, func(on *commandline.Invocation, _ func() []prime.Trouble) error {
		running.RestoreKeyModes(c.Dir, on.Log)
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
	return c.runDaemon(g, daemon.Options{
		Dir: c.Dir, Listen: c.Listen, Attach: c.Attach, Paths: c.Paths, Logger: g.log,
		Ready: func(*overlay.Node) { fmt.Fprintln(g.err, "ready") },
	})
}

// ask prints how the node is that runs in the folder.
func (c *overlayCmd) ask(g *globals) error {
	s, err := daemon.Ask(context.Background(), c.Dir)
	if err != nil {
		return err
	}
	if c.JSON {
		return cmp.Or(json.NewEncoder(g.out).Encode(s), checkLinks(s.Links))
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
	fmt.Fprintf(g.out, "\nattached replicas: %s; reachable replicas: %s\n", list(s.Here), list(s.Present))
	x := s.Counts
	fmt.Fprintf(g.out, "discarded: %d duplicates, %d late, %d from unknown nodes, %d forged, %d from neighbours that "+
		"sent forgeries\n",
		x.Copies, x.Late, x.Foreign, x.Forged, x.Ignored)
	for _, x := range s.Sources {
		if x.Dropped+x.Expired > 0 {
			fmt.Fprintf(g.out, "%s via n%d exceeds its share of a link: %d dropped, %d expired, %d sent\n",
				x.Replica, x.Node, x.Dropped, x.Expired, x.Sent)
		}
	}
	return checkLinks(s.Links)
}

// checkLinks returns an error if a node has links and all are down, so that it forwards nothing.
func checkLinks(links []transport.Peer) error {
	if len(links) == 0 || slices.ContainsFunc(links, func(p transport.Peer) bool { return p.Connected }) {
		return nil
	}
	return errors.New("the node is isolated: all of its links are down; check the other nodes and the firewall")
}

func list(ids []group.ID) string {
	if len(ids) == 0 {
		return "none"
	}
	return group.SetOf(ids...).String()
}
