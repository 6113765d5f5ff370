package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime/cmd/internal/inject"
	"github.com/primebft/prime/cmd/internal/newcluster"
	"github.com/primebft/prime/cmd/prime/internal/load"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/tomlfile"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/lab/scenario"
	"github.com/primebft/prime/internal/lab/transport/hostile"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/sys/ports"
	"github.com/primebft/prime/transport/overlay"
	"github.com/primebft/prime/transport/overlay/daemon"
)

// network is the overlay network of a lab: every node is a process of its own on this machine, and the links
// between them are emulated.
type network struct {
	top   *topology.Topology
	nodes *procs.Cluster // of which the replicas are nodes

	mu      sync.Mutex
	answers map[int]chan string // to commands, by number: the problem, or ""
	number  int
	attacks map[int]string
	before  census
	after   census
}

const (
	nodeAnswer = 10 * time.Second // that a node takes to carry out a command
	netFolder  = "net"            // in the folder of the cluster
	portsApart = 100              // between where a node listens for nodes and for replicas
)

// nodeTable finds the tables that are in a topology, and not in a plan of one.
var nodeTable = regexp.MustCompile(`(?m)^\s*\[\[\s*node\s*\]\]`)

// readNetwork reads a topology, or a plan of one. The keys of its nodes are new: those of a real network stay
// where they are.
func readNetwork(file string) (*network, error) {
	text, err := tomlfile.Read(file, "correct the path")
	if err != nil {
		return nil, err
	}
	var t *topology.Topology
	if nodeTable.Match(text) {
		t, err = topology.Parse(file, text)
	} else {
		t, _, err = topology.ParsePlan(file, text)
	}
	if err != nil {
		return nil, err
	}
	n := &network{top: t, answers: map[int]chan string{}, attacks: map[int]string{}}
	return n, n.complete(file)
}

// complete judges whether the sites have all replicas from 1 on.
func (n *network) complete(file string) error {
	var all []int
	for _, s := range n.top.Sites {
		all = append(all, s.Replicas...)
		if len(s.Replicas) > 0 && len(n.top.NodesOf(s.Name)) == 0 {
			return &config.Problem{File: file, What: fmt.Sprintf("site %q has replicas and no node", s.Name),
				Remedy: "add a host to the site"}
		}
	}
	slices.Sort(all)
	for i, id := range all {
		if id != i+1 {
			return &config.Problem{File: file, What: fmt.Sprintf("no site has replica %d, and one has %d",
				i+1, id),
				Remedy: "assign consecutive replica IDs from 1 to the sites"}
		}
	}
	if len(all) == 0 {
		return &config.Problem{File: file, What: "no site has a replica",
			Remedy: "add a line such as replicas = [1, 2] to each site"}
	}
	return nil
}

// replicas is how many there are.
func (n *network) replicas() (count int) {
	for _, s := range n.top.Sites {
		count += len(s.Replicas)
	}
	return count
}

// names are what scripts can name.
func (n *network) names() *scenario.Network {
	names := &scenario.Network{Sites: map[string]scenario.NetworkSite{}, Attack: func(what string) error {
		_, err := hostile.Parse(what, 0)
		return err
	}}
	for _, v := range n.top.Nodes {
		names.Nodes = append(names.Nodes, v.ID)
	}
	for _, s := range n.top.Sites {
		names.Sites[s.Name] = scenario.NetworkSite{Nodes: n.top.NodesOf(s.Name), Replicas: s.Replicas}
	}
	return names
}

// equip makes the replicas of a cluster speak over the network, with the timers that suit its latencies.
func (n *network) equip(ctx context.Context, o *procs.Options) {
	slowest := time.Duration(0)
	for _, l := range n.top.Links {
		slowest = max(slowest, l.Least)
	}
	if slowest >= inject.Far {
		dial := o.Node.Network.DialMin
		o.Node = config.WAN()
		o.Node.Network.DSCP, o.Node.Network.DialMin = false, dial
	}
	o.Node.Network.Overlay, o.Node.Network.Direct = filepath.Join("..", netFolder, topology.FileName), false
	if processes := o.Group.N() + len(n.top.Nodes); processes > 2*runtime.NumCPU() {
		// Threads that wake each other, and collecting garbage in small heaps, would cost more than they bring.
		o.Env = append(o.Env, "GOMAXPROCS=1", "GOGC=400")
	}
	command, env := o.Command, o.Env
	o.Prepare = func(made config.Cluster, dir string) error { return n.start(ctx, command, env, made, dir) }
}

// start makes the folders of the nodes and starts them, all at new ports.
func (n *network) start(ctx context.Context, command, env []string, made config.Cluster, dir string) error {
	n.stop()
	base, err := n.ports(made)
	if err != nil {
		return err
	}
	t := *n.top
	t.Nodes, t.Network, t.Signatures = slices.Clone(t.Nodes), [32]byte{}, nil
	for i := range t.Nodes {
		t.Nodes[i].Addresses = []string{net.JoinHostPort("127.0.0.1", strconv.Itoa(base+i))}
		t.Nodes[i].PublicKey = nil
	}
	anew, keys, err := topology.New(t)
	if err != nil {
		return err
	}
	n.top = anew
	folder := filepath.Join(dir, netFolder)
	if err := n.sign(dir, made); err != nil {
		return err
	}
	operators, err := reconfig.ReadOperators(dir)
	if err != nil {
		return err
	}
	if err := errors.Join(topology.Create(folder, anew, operators, keys),
		topology.Introduce(folder, anew, dir)); err != nil {
		return err
	}
	n.nodes = &procs.Cluster{Dir: folder}
	for _, v := range anew.Nodes {
		name := fmt.Sprintf("n%d", v.ID)
		at := filepath.Join(folder, name)
		args := append(slices.Clone(command), "overlay", "--dir", at, "--wan", "topology", "--puppet")
		r, err := procs.Launch(name, v.ID, at, args, env, n.heard)
		if err != nil {
			return err
		}
		n.nodes.Replicas = append(n.nodes.Replicas, r)
	}
	ctx, cancel := context.WithTimeout(ctx, load.ReadyLimit)
	defer cancel()
	for _, r := range n.nodes.Replicas {
		if err := r.Ready(ctx); err != nil {
			return err
		}
	}
	return nil
}

// sign has the first operator of a new cluster sign the topology.
func (n *network) sign(dir string, made config.Cluster) error {
	file, err := newcluster.FirstOperator(dir, made)
	if err != nil {
		return err
	}
	key, err := config.ReadKey(file)
	if err == nil {
		n.top.Sign(key)
	}
	return err
}

// ports finds free ones for nodes, and those where replicas attach, apart from those of the replicas.
func (n *network) ports(made config.Cluster) (int, error) {
	for {
		count := portsApart + len(n.top.Nodes)
		base, err := ports.Reserve(count)
		if err != nil {
			return 0, err
		}
		taken := func(address string) bool {
			_, port, _ := net.SplitHostPort(address)
			p, _ := strconv.Atoi(port)
			return p >= base && p < base+count
		}
		if !slices.ContainsFunc(made.Replicas, func(r config.Replica) bool {
			return taken(r.PeerAddress) || taken(r.ClientAddress)
		}) {
			return base, nil
		}
	}
}

// stop ends all nodes.
func (n *network) stop() {
	if n != nil && n.nodes != nil {
		n.nodes.Stop()
		n.nodes = nil
	}
}

// heard takes the answer to a command.
func (n *network) heard(line []byte) {
	note, err := scenario.ParseNote(line)
	if err != nil || note.Kind != scenario.Done {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if answer := n.answers[note.Number]; answer != nil {
		delete(n.answers, note.Number)
		answer <- note.Problem
	}
}

// order has a node carry out a command, and waits until it has.
func (n *network) order(id int, verb scenario.Verb, rest string) error {
	r := n.nodes.Replica(id)
	if !r.Running() {
		return nil // it does nothing any more, or will not answer
	}
	answer := make(chan string, 1)
	n.mu.Lock()
	n.number++
	number := n.number
	n.answers[number] = answer
	n.mu.Unlock()
	if err := r.Tell(scenario.Command{Number: number, Verb: verb, Rest: rest}.String()); err != nil {
		return fmt.Errorf("%s: %w", r.Name(), err)
	}
	select {
	case problem := <-answer:
		if problem != "" {
			return fmt.Errorf("%s: %s", r.Name(), problem)
		}
		return nil
	case <-time.After(nodeAnswer):
		return fmt.Errorf("%s does not respond", r.Name())
	}
}

// does carries out an event that is about nodes or their links.
func (n *network) does(ctx context.Context, e *scenario.Event) error {
	var problems []error
	for _, id := range e.Nodes {
		problems = append(problems, n.doesAt(ctx, e, id))
	}
	for i, side := range e.Apart {
		for j, other := range e.Apart {
			settings := "up"
			if i != j {
				settings = "down"
			}
			problems = append(problems, n.relink(side, other, settings))
		}
	}
	return errors.Join(problems...)
}

func (n *network) doesAt(ctx context.Context, e *scenario.Event, id int) error {
	r := n.nodes.Replica(id)
	switch e.Verb {
	case scenario.Kill:
		return r.Kill()
	case scenario.Pause:
		return r.Pause()
	case scenario.Resume:
		return r.Resume()
	case scenario.Restart:
		if err := errors.Join(r.Kill(), r.Restart()); err != nil {
			return err
		}
		return r.Ready(ctx)
	case scenario.Attack:
		n.mu.Lock()
		n.attacks[id] = e.What
		n.mu.Unlock()
		return n.order(id, scenario.Attack, e.What)
	case scenario.Link:
		err := n.relink([]int{id}, e.OtherNodes, e.What)
		if e.Both {
			err = errors.Join(err, n.relink(e.OtherNodes, []int{id}, e.What))
		}
		return err
	}
	return nil
}

// relink changes the links from some nodes to others.
func (n *network) relink(from, to []int, settings string) error {
	var problems []error
	for _, id := range from {
		var ids []string
		for _, other := range n.top.Neighbours(id) {
			if slices.Contains(to, other) {
				ids = append(ids, strconv.Itoa(other))
			}
		}
		if len(ids) > 0 {
			problems = append(problems, n.order(id, scenario.Link, strings.Join(ids, ",")+" "+settings))
		}
	}
	return errors.Join(problems...)
}

// heal makes all links what they were.
func (n *network) heal() error {
	var problems []error
	for _, r := range n.nodes.Replicas {
		problems = append(problems, n.order(r.ID, scenario.Heal, ""))
	}
	return errors.Join(problems...)
}

// tidy makes it possible for all replicas to come to one end: every node runs and is correct again.
func (n *network) tidy(ctx context.Context) error {
	problems := []error{n.heal()}
	for _, r := range n.nodes.Replicas {
		if r.Paused() {
			problems = append(problems, r.Resume())
		}
		if r.Killed() {
			problems = append(problems, r.Restart(), r.Ready(ctx))
		}
		n.mu.Lock()
		attacked := n.attacks[r.ID] != ""
		n.mu.Unlock()
		if attacked {
			problems = append(problems, n.order(r.ID, scenario.Attack, scenario.NoAttack))
		}
	}
	return errors.Join(problems...)
}

// census is how every node was at a time.
type census struct {
	at       time.Time
	statuses map[int]overlay.Status
	used     map[int]time.Duration // of a processor
}

// look asks all nodes how they are. Who does not answer is left out.
func (n *network) look(ctx context.Context) census {
	ctx, cancel := context.WithTimeout(ctx, nodeAnswer)
	defer cancel()
	c := census{at: time.Now(), statuses: map[int]overlay.Status{}, used: map[int]time.Duration{}}
	for _, r := range n.nodes.Replicas {
		if !r.Running() {
			continue
		}
		if s, err := daemon.Ask(ctx, r.Folder); err == nil {
			c.statuses[r.ID] = s
		}
		if u, err := r.Usage(); err == nil {
			c.used[r.ID] = u.CPU
		}
	}
	return c
}
