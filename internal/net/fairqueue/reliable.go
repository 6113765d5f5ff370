package fairqueue

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// Window is how many segments of a pair may be on their way.
const Window = 128

// maxAcked is the highest segment number that can be acknowledged. Only the source knows which numbers are in use, so
// other nodes need this limit to keep the end of the window from overflowing.
const maxAcked = 1<<63 - 1

// Times of the reliable engine.
const (
	resendAfter = time.Second           // without progress at a neighbour, before what it lacks is sent again
	resendMost  = 2 * time.Second       // the same, after many times in vain
	ackEvery    = 50 * time.Millisecond // between two acknowledgements by a destination
	ackLeast    = ackEvery / 2          // between two that are accepted from one neighbour
)

// Pair is a source and a destination. What lies between them is shared fairly between pairs.
type Pair struct{ Source, Dest int }

// Session is the epochs of the nodes of a pair: when one of them starts anew, so do the numbers of their
// segments.
type Session struct{ Source, Dest uint64 }

// After reports whether a session is newer than another one of the same pair.
func (s Session) After(o Session) bool {
	return s.Source > o.Source || s.Source == o.Source && s.Dest > o.Dest
}

// Segment is one of the messages of a pair. Nothing of it may be changed once an engine has it.
type Segment struct {
	Pair
	Session Session
	Number  uint64 // 1, 2 and so on in a session
	Bytes   []byte
}

// Status is what a node tells a neighbour of a pair: that it has all segments up to one, and how many bytes it
// takes beyond; and up to which it has heard that the destination has them.
type Status struct {
	Pair
	Session Session
	Has     uint64
	Acked   uint64
	Room    int
}

// Ack is what a destination tells everybody: that it has taken all segments up to one, so that nobody needs to
// keep them.
type Ack struct {
	Pair
	Session Session
	UpTo    uint64
}

// ReliableOptions are what the engine is made with.
type ReliableOptions struct {
	Self   int // this node
	Nodes  int // sources and destinations are 0 to Nodes-1
	Links  int // this node has links 0 to Links-1
	Budget int // bytes that a pair may keep here; each segment is charged Cost more than it has
}

// Reliable holds the segments that this node keeps for others and its own. It is not safe for concurrent use.
type Reliable struct {
	o     ReliableOptions
	flows []*flow // by pair; nil: nothing has come of it
	turns []Turns // by link, of flows
	ready []int   // by link, how many flows have something to send
	live  []int   // pairs of which something has come
	acks  []int   // by link, how many flows have a proof for the neighbour
}

// flow is what a node knows of a pair.
type flow struct {
	pair    Pair
	session Session
	links   Links   // by which its segments go
	from    Links   // by which they come
	stuck   bool    // nothing has been acknowledged for long: its segments go by all links
	acked   uint64  // the destination has taken all up to this one
	has     uint64  // all up to this one are here, or have been
	ring    []*held // by number, of those after acked
	bytes   int     // charged for them
	last    uint64  // at the source: the number of the last one
	hops    []hop   // by link
	ack     []byte  // what proves acked
	said    uint64  // at the destination: acked when it told others last
	saidAt  clock.Instant
	heard   clock.Instant // when acked changed last, or neighbours were asked for it
}

// held is a segment that is kept, and which neighbours are known to have it.
type held struct {
	Segment
	known Links
}

// hop is what a flow knows of a neighbour.
type hop struct {
	has     uint64 // the neighbour has all up to this one
	room    int    // bytes that it takes beyond
	next    uint64 // the number that is sent next
	beyond  int    // bytes sent beyond has
	moved   clock.Instant
	nextAck clock.Instant // from when another acknowledgement is accepted from the neighbour
	pause   time.Duration // before it is sent again what it lacks
	ready   bool          // there is something to send now
	owed    bool          // it is to be told how far this node is
	owedAck bool          // and how far the destination
}

// NewReliable returns an engine that has nothing.
func NewReliable(o ReliableOptions) *Reliable {
	r := &Reliable{o: o, flows: make([]*flow, o.Nodes*o.Nodes), turns: make([]Turns, o.Links)}
	r.ready, r.acks = make([]int, o.Links), make([]int, o.Links)
	for i := range r.turns {
		r.turns[i] = NewTurns(len(r.flows))
	}
	return r
}

func (r *Reliable) index(p Pair) int { return p.Source*r.o.Nodes + p.Dest }

// flow is the state of a pair in a session; nil if the session is an old one.
func (r *Reliable) flow(p Pair, s Session) *flow {
	f := r.flows[r.index(p)]
	if f != nil && f.session == s {
		return f
	}
	if f != nil && !s.After(f.session) {
		return nil
	}
	for i := 0; f != nil && i < r.o.Links; i++ {
		r.update(f, i, false)
		r.oweAck(f, i, false)
	}
	if f == nil {
		r.live = append(r.live, r.index(p))
	}
	f = &flow{pair: p, session: s, ring: make([]*held, Window), hops: make([]hop, r.o.Links)}
	for i := range f.hops {
		f.hops[i] = hop{room: r.o.Budget, next: 1, pause: resendAfter}
	}
	r.flows[r.index(p)] = f
	return f
}

// at is where a segment is kept.
func (f *flow) at(number uint64) **held { return &f.ring[number%Window] }

// get is a segment that is kept here; nil if it is not.
func (f *flow) get(number uint64) *held {
	if number <= f.acked || number > f.acked+Window {
		return nil
	}
	return *f.at(number)
}

// Number is the number of the next segment that this node may send to another one; false if the pair has no
// room for so many bytes: whoever wants to send has to wait.
func (r *Reliable) Number(p Pair, s Session, size int) (uint64, bool) {
	f := r.flow(p, s)
	if f == nil || f.last >= f.acked+Window || f.bytes > 0 && f.bytes+size+Cost > r.o.Budget {
		return 0, false
	}
	return f.last + 1, true
}

// Offer is Put for a segment of this node, whose number Number has said.
func (r *Reliable) Offer(now clock.Instant, s Segment, links Links) {
	r.Put(now, s, links, -1)
	r.flows[r.index(s.Pair)].last = s.Number
}

// Lacks reports whether a segment of a pair would be new here, as far as its number says. It changes nothing.
func (r *Reliable) Lacks(p Pair, number uint64) bool {
	f := r.flows[r.index(p)]
	return f == nil || f.get(number) == nil && number > f.has && number <= f.acked+Window
}

// Wants reports whether a segment would be new here and there is room for it. A neighbour that sends one that
// is not is told how far this node is: it seems not to know.
func (r *Reliable) Wants(s *Segment, from int) bool {
	f := r.flow(s.Pair, s.Session)
	if f == nil {
		return false
	}
	f.from |= Link(from)
	if held := f.get(s.Number); held != nil {
		held.known |= Link(from)
	}
	if f.get(s.Number) != nil || s.Number <= f.has || s.Number > f.acked+Window {
		f.hops[from].owed = true
		r.oweAck(f, from, f.ack != nil && s.Number <= f.acked)
		return false
	}
	return true
}

// Put keeps a segment, which Wants has said to be new, and sends it by links.
func (r *Reliable) Put(now clock.Instant, s Segment, links Links, from int) {
	f := r.flow(s.Pair, s.Session)
	if f == nil || f.get(s.Number) != nil || s.Number <= f.has || s.Number > f.acked+Window || !r.makeRoom(f, &s) {
		return
	}
	h := &held{Segment: s}
	if from >= 0 {
		h.known = Link(from)
		f.from |= h.known
	}
	if f.bytes == 0 {
		f.heard = now // nothing could be acknowledged before
	}
	*f.at(s.Number) = h
	f.bytes += len(s.Bytes) + Cost
	f.links = links
	for f.get(f.has+1) != nil {
		f.has++
	}
	for i := range f.hops {
		f.hops[i].owed = f.hops[i].owed || i == from || links.Has(i) // whoever would send it, too, need not
		r.progress(now, f, i)
	}
}

// makeRoom makes room for a segment by dropping later ones that came before their turn: nobody was told that
// they are here.
func (r *Reliable) makeRoom(f *flow, s *Segment) bool {
	for n := f.acked + Window; f.bytes > 0 && f.bytes+len(s.Bytes)+Cost > r.o.Budget; n-- {
		if n <= f.has || n <= s.Number {
			return false
		}
		f.drop(n)
	}
	return true
}

func (f *flow) drop(number uint64) {
	if h := f.get(number); h != nil {
		f.bytes -= len(h.Bytes) + Cost
		*f.at(number) = nil
	}
}

// progress looks whether there is something to send by a link, after something has changed.
func (r *Reliable) progress(now clock.Instant, f *flow, link int) {
	h := &f.hops[link]
	if h.next <= f.acked {
		h.next, h.moved = f.acked+1, now
	}
	if h.has < f.acked {
		h.has, h.beyond, h.moved, h.pause = f.acked, f.span(f.acked, h.next), now, resendAfter
	}
	for s := f.get(h.next); s != nil && s.known.Has(link); s = f.get(h.next) {
		h.next++
	}
	r.update(f, link, f.sendable(link))
}

// span is the bytes charged for segments after one and before another that are here.
func (f *flow) span(after, before uint64) (sum int) {
	for n := after + 1; n < before; n++ {
		if h := f.get(n); h != nil {
			sum += len(h.Bytes) + Cost
		}
	}
	return sum
}

// sendable reports whether the next segment may be sent by a link.
func (f *flow) sendable(link int) bool {
	h := &f.hops[link]
	s := f.get(h.next)
	if s == nil || !f.links.Has(link) && !f.stuck || h.next > h.has+Window {
		return false
	}
	return h.beyond == 0 || h.beyond+len(s.Bytes)+Cost <= h.room
}

func (r *Reliable) update(f *flow, link int, ready bool) {
	h := &f.hops[link]
	if ready == h.ready {
		return
	}
	if h.ready = ready; ready {
		r.ready[link]++
		r.turns[link].Join(r.index(f.pair))
		return
	}
	r.ready[link]--
	r.turns[link].Leave(r.index(f.pair))
	if r.ready[link] == 0 {
		r.turns[link].Forgive()
	}
}

// Waits reports whether there is a segment for a link.
func (r *Reliable) Waits(link int) bool { return r.ready[link] > 0 }

// Next is the segment that a link should send now; false if there is none.
func (r *Reliable) Next(now clock.Instant, link int) (Segment, bool) {
	if r.ready[link] == 0 {
		return Segment{}, false
	}
	i := r.turns[link].Next()
	f := r.flows[i]
	h := &f.hops[link]
	s := f.get(h.next).Segment
	cost := len(s.Bytes) + Cost
	if h.beyond == 0 {
		h.moved = now
	}
	h.next++
	h.beyond += cost
	r.turns[link].Charge(i, cost)
	r.progress(now, f, link)
	return s, true
}

// Tick sends neighbours again what they have lacked for long. It is called every 100 ms or so.
func (r *Reliable) Tick(now clock.Instant) {
	for _, i := range r.live {
		f := r.flows[i]
		if f.bytes == 0 {
			continue
		}
		lost := now.Sub(f.heard) >= resendMost // perhaps only the news that the destination has it all
		if lost {
			f.heard, f.stuck = now, true
		}
		for i := range f.hops {
			h := &f.hops[i]
			if lost {
				h.owed = true
				r.progress(now, f, i)
			}
			if h.beyond == 0 || now.Sub(h.moved) < h.pause {
				continue
			}
			h.next, h.beyond, h.moved, h.pause = max(h.has, f.acked)+1, 0, now, min(2*h.pause, resendMost)
			r.progress(now, f, i)
		}
	}
}
