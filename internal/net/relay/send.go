package relay

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/primebft/prime/internal/net/fairqueue"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Message is what a replica that is attached to this node wants to send.
type Message struct {
	From   group.ID
	To     group.Set
	Class  wire.Class
	Yields bool
	Bytes  []byte // nobody changes them afterwards
}

// priorities are those of the classes, and of what yields to the rest of its class.
var priorities = [wire.Classes][2]int{{9, 8}, {6, 4}, {2, 1}, {0, 0}}

// lives are how long messages of the classes are worth sending on.
var lives = [wire.Classes]time.Duration{2 * time.Second, mostLife, mostLife, 0}

// Send sends a message. BULK waits for its turn and is never lost: for the replicas that it returns, the caller
// has to try again later. All other classes are sent at once, or dropped where there is no room.
func (r *Relay) Send(now clock.Instant, m Message) (wait group.Set) {
	if near := m.To.Intersect(r.attached).Without(m.From); near != 0 {
		r.o.Deliver(&Delivery{m.From, near, m.Class, m.Bytes})
	}
	far := m.To.Minus(r.attached).Without(m.From)
	if far == 0 {
		return 0
	}
	if m.Class == wire.Bulk {
		return r.sendBulk(now, m, far)
	}
	i := m.Class - 1
	yields := 0
	if m.Yields {
		yields = 1
	}
	mask, ok := r.way(now, far, way{from: r.starts(now, m.From), paths: r.o.Paths[i], soon: m.Class == wire.Timely})
	if !ok {
		return 0 // they are not attached to the only node of their site
	}
	x := &message{kind: kindMessage, node: r.o.Self, epoch: r.o.Epoch, from: m.From, to: far, class: m.Class,
		life: cmp.Or(r.o.Last, lives[i]), priority: priorities[i][yields], way: mask, payload: m.Bytes}
	r.number++
	x.number = r.number
	x.raw = r.sign(x)
	r.nodes[r.o.Self].seen.Add(x.number)
	r.leaves[m.From] = r.forward(now, x, -1)
	return 0
}

// Crowded reports whether so much of a replica of this node waits that more would soon be dropped on every way
// of its last message. A link that carries nothing, because of a bad neighbour or router, holds up nobody who
// has another.
func (r *Relay) Crowded(id group.ID) bool {
	source, crowded := r.account(r.o.Self, id), false
	for i := range r.links {
		if !r.leaves[id].Has(i) || !r.links[i].up {
			continue
		}
		if r.priority.Queued(source, fairqueue.Link(i)) <= r.o.Budget/2 {
			return false
		}
		crowded = true
	}
	return crowded
}

func (r *Relay) sign(x *message) []byte {
	return r.seal(x.append(make([]byte, 0, 256+len(x.way)+len(x.payload))))
}

// sendBulk sends a message that must not be lost, to one of the nodes of each replica: from the first node of its
// source to their first ones, from another to their last. So a bad node among them is not on both ways.
func (r *Relay) sendBulk(now clock.Instant, m Message, far group.Set) (wait group.Set) {
	first := r.starts(now, m.From)&(group.SetOf(group.ID(r.o.Self))-1) == 0
	for id := range r.nodes {
		if !first {
			id = len(r.nodes) - 1 - id
		}
		to := far.Intersect(r.attachedTo(now, id))
		if to == 0 || id == r.o.Self {
			continue
		}
		far = far.Minus(to)
		if !r.segment(now, id, &message{from: m.From, to: to, class: m.Class, payload: m.Bytes}) {
			wait = wait.Union(to)
		}
	}
	return wait.Union(far)
}

// segment sends a message to a node; false if it has to wait.
func (r *Relay) segment(now clock.Instant, id int, m *message) bool {
	x := *m
	x.kind, x.node, x.epoch, x.dest, x.dests = kindSegment, r.o.Self, r.o.Epoch, id, r.nodes[id].presence.Epoch
	x.way, _ = r.find(now, way{from: group.SetOf(group.ID(r.o.Self)), node: id, paths: r.o.Paths[wire.Bulk-1]})
	pair, session := fairqueue.Pair{Source: r.o.Self, Dest: id}, fairqueue.Session{Source: x.epoch, Dest: x.dests}
	number, ok := r.reliable.Number(pair, session, len(x.payload)+300+len(x.way))
	if !ok {
		return false
	}
	x.number = number
	links := r.outgoing(&x)
	r.reliable.Offer(now, fairqueue.Segment{Pair: pair, Session: session, Number: number, Bytes: r.sign(&x)}, links)
	r.rouse(links)
	return true
}

// forward sends a message on, and returns the links by which it leaves. Its life starts again at each node: the age is
// not signed, and later copies are dropped, so a faulty neighbour could otherwise make it expire on a correct path.
func (r *Relay) forward(now clock.Instant, x *message, from int) (links fairqueue.Links) {
	links = r.outgoing(x)
	if from >= 0 {
		links &^= fairqueue.Link(from)
	}
	if links == 0 {
		return 0
	}
	r.priority.Put(now, fairqueue.Message{
		Source: r.account(x.node, x.from), ID: fairqueue.ID{Epoch: x.epoch, Number: x.number}, Priority: x.priority,
		Until: now.Add(x.life), Bytes: x.raw,
	}, links)
	r.rouse(links)
	return links
}

// outgoing are the links by which a message leaves this node: those of its way, and at its destination those to
// nodes of the site that have replicas which this one has not.
func (r *Relay) outgoing(x *message) (links fairqueue.Links) {
	var missing group.Set
	if x.kind == kindMessage {
		missing = x.to.Intersect(r.nodes[r.o.Self].replicas).Minus(r.attached)
	}
	for i, id := range r.neighbours {
		if x.way.Has(r.o.Self, id) || missing.Intersect(r.nodes[id].presence.Attached) != 0 {
			links |= fairqueue.Link(i)
		}
	}
	return links
}

// Waits reports whether there is something to send to a neighbour in a class.
func (r *Relay) Waits(neighbour int, c wire.Class) bool {
	i := r.index(neighbour)
	if i < 0 || !r.links[i].up {
		return false
	}
	switch c {
	case wire.Timely:
		return r.links[i].status || len(r.links[i].say) > 0 || r.owes(i) || r.reliable.OwesAck(i) || r.priority.Waits(i, true)
	case wire.Bounded:
		return r.priority.Waits(i, false)
	case wire.Recon:
		return r.reliable.Waits(i)
	}
	return false
}

func (r *Relay) owes(i int) bool {
	return slices.Contains(r.links[i].owed[:], true)
}

// Next is the frame that a neighbour is to be sent next in a class; nil if there is none. TIMELY is what nodes
// tell each other, and messages by express; BOUNDED all other messages that are worth something for a while;
// RECON those that are kept until they have arrived.
func (r *Relay) Next(now clock.Instant, neighbour int, c wire.Class) []byte {
	i := r.index(neighbour)
	if i < 0 || !r.links[i].up {
		return nil
	}
	switch c {
	case wire.Timely:
		if b := r.control(now, i); b != nil {
			return b
		}
		return r.message(now, i, true)
	case wire.Bounded:
		return r.message(now, i, false)
	case wire.Recon:
		if s, ok := r.reliable.Next(now, i); ok {
			return s.Bytes
		}
	}
	return nil
}

// control is what nodes tell each other.
func (r *Relay) control(now clock.Instant, i int) []byte {
	l := &r.links[i]
	for id := range l.owed {
		if l.owed[id] {
			l.owed[id] = false
			return r.nodes[id].proof
		}
	}
	if len(l.say) > 0 {
		text := l.say[0]
		l.say = l.say[1:]
		return append([]byte{kindLinks}, text...)
	}
	if b := r.reliable.NextAck(i); b != nil {
		return b
	}
	if !l.status {
		return nil
	}
	l.status, l.statusAt = false, now.Add(statusEvery)
	statuses := r.reliable.Statuses(i, statusMost)
	if len(statuses) == 0 {
		return nil
	}
	b := []byte{kindStatuses}
	for _, s := range statuses {
		b = appendStatus(b, s)
	}
	return b
}

// message is the next message for a while, with its age.
func (r *Relay) message(now clock.Instant, i int, express bool) []byte {
	m, ok := r.priority.Next(now, i, express)
	if !ok {
		return nil
	}
	x, _ := parse(m.Bytes)
	age := x.life - m.Until.Sub(now)
	b := append(make([]byte, 0, agedSize+len(m.Bytes)), kindAged)
	return append(binary.LittleEndian.AppendUint16(b, uint16(age/time.Millisecond)), m.Bytes...)
}

// way is between this node and some sites.
type way struct {
	from  group.Set // nodes
	sites uint64    // by their place in the topology
	node  int       // or to a node
	paths int
	soon  bool // what is sent has to be in time
}

// mostWays is how many ways are remembered.
const mostWays = 1024

// starts are the nodes at which messages of a replica begin: it gives them to all nodes that it is attached to.
// Together these cover the paths, each from itself on, so a bad one among them does no more harm than another.
func (r *Relay) starts(now clock.Instant, from group.ID) group.Set {
	all := group.SetOf(group.ID(r.o.Self))
	for _, id := range r.neighbours {
		if r.nodes[id].site == r.site && r.attachedTo(now, id).Has(from) {
			all = all.With(group.ID(id))
		}
	}
	return all
}

// way is the one to the sites of replicas; false if there is no other node to go to.
func (r *Relay) way(now clock.Instant, to group.Set, w way) (topology.Mask, bool) {
	for i, s := range r.o.Topology.Sites {
		for _, id := range s.Replicas {
			if to.Has(group.ID(id)) {
				w.sites |= 1 << i
			}
		}
	}
	return r.find(now, w)
}

func (r *Relay) find(now clock.Instant, w way) (topology.Mask, bool) {
	if g := r.state.Graph(now); g != r.graph {
		r.graph = g
		clear(r.ways)
	}
	if m, ok := r.ways[w]; ok {
		return m, true
	}
	if len(r.ways) >= mostWays {
		clear(r.ways)
	}
	var all topology.Mask
	found := false
	add := func(from, to []int) {
		if len(to) == 0 {
			return
		}
		if m := r.ask(from, to, &w); found {
			all = all.Union(m)
		} else {
			all, found = m, true
		}
	}
	self, starts := []int{r.o.Self}, []int(nil)
	for id := range w.from.All() {
		starts = append(starts, int(id))
	}
	if w.node != 0 {
		add(self, []int{w.node})
	}
	for i, s := range r.o.Topology.Sites {
		nodes := r.o.Topology.NodesOf(s.Name)
		switch {
		case w.sites>>i&1 == 0:
		case s.Name == r.site:
			add(self, slices.DeleteFunc(nodes, func(id int) bool { return id == r.o.Self }))
		default:
			add(starts, nodes)
		}
	}
	if found {
		r.ways[w] = all
	}
	return all, found
}

// ask is the way between two places. Two paths for what has to be in time grow where links are in trouble.
func (r *Relay) ask(from, to []int, w *way) topology.Mask {
	m, found := r.graph.Paths(from, to, w.paths)
	switch {
	case found == 0:
		return topology.Flood // as nobody knows better
	case w.soon && w.paths == 2:
		return r.graph.Dissemination(from, to)
	}
	return m
}
