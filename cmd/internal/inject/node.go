package inject

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/primebft/prime/internal/lab/scenario"
	"github.com/primebft/prime/internal/lab/transport/emulate"
	"github.com/primebft/prime/internal/lab/transport/hostile"
	"github.com/primebft/prime/internal/net/relay"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/mesh"
	"github.com/primebft/prime/transport/overlay"
)

// Node injects faults into the node of an overlay network that runs in this process, as Replica does into a replica.
type Node struct {
	Notes *scenario.Notebook
	links links

	mu    sync.Mutex
	lies  *hostile.Links
	does  hostile.Behaviour
	flood chan struct{} // closed when it is to end
	node  *overlay.Node
	names []group.ID // replicas in whose name it floods
}

func NewNode(out io.Writer) *Node {
	return &Node{Notes: scenario.NewNotebook(out)}
}

// Attach puts strings on the node that is about to be made with these options.
func (p *Node) Attach(o *overlay.NodeOptions) {
	wrap := o.Wrap
	o.Wrap = func(below transport.Transport) (transport.Transport, error) {
		if wrap == nil {
			return nil, errors.New("--puppet: requires emulated links; add --wan topology")
		}
		above, err := wrap(below)
		if err != nil {
			return nil, err
		}
		p.links.use(above.(*emulate.Transport)) // as package emulate makes them
		return above, nil
	}
	o.Between = func(node mesh.Supply, rouse func(int)) mesh.Supply {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.lies = hostile.New(o.Self, node, rouse)
		p.lies.Behave(p.does)
		return p.lies
	}
	o.Trip = func(measured time.Duration) time.Duration {
		p.mu.Lock()
		defer p.mu.Unlock()
		return measured + 2*p.does.Slower
	}
	p.names = nil
	for id := range o.Replicas {
		p.names = append(p.names, group.ID(id))
	}
}

// Runs says which node it is that runs now.
func (p *Node) Runs(n *overlay.Node) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.node = n
}

// CarryOut does what a command says.
func (p *Node) CarryOut(c scenario.Command) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.node == nil {
		return errors.New("the node has not started yet")
	}
	if c.Verb == scenario.Attack {
		return p.behave(c.Rest)
	}
	if mine, err := p.links.carryOut(c); mine {
		return err
	}
	return fmt.Errorf("there is no command %q for nodes", c.Verb)
}

// behave makes the node do what a name says, or correct again. The caller holds mu.
func (p *Node) behave(what string) (err error) {
	p.does = hostile.Behaviour{}
	if what != scenario.NoAttack {
		if p.does, err = hostile.Parse(what, rand.Uint64()); err != nil {
			return err
		}
	}
	p.lies.Behave(p.does)
	if p.flood != nil {
		close(p.flood)
		p.flood = nil
	}
	if p.does.Flood > 0 && len(p.names) == 0 {
		return errors.New("the node cannot flood: its site has no replica to impersonate")
	}
	if p.does.Flood > 0 {
		p.flood = make(chan struct{})
		go p.pour(p.node, p.does.Flood, p.flood)
	}
	return nil
}

// pour sends messages that nobody can prove to be of a replica, at a rate in bits/s, to all replicas, until
// done is closed.
func (p *Node) pour(n *overlay.Node, rate int64, done <-chan struct{}) {
	const size, every = 1000, 10 * time.Millisecond
	tick := time.NewTicker(every)
	defer tick.Stop()
	owed := 0.0
	for i := 0; ; {
		select {
		case <-tick.C:
		case <-done:
			return
		}
		for owed += float64(rate) / 8 * every.Seconds(); owed >= size; owed -= size {
			i++
			m := relay.Message{From: p.names[i%len(p.names)], To: ^group.Set(0), Class: transport.Timely,
				Bytes: make([]byte, size)}
			n.Send(m)
		}
	}
}
