package sign

import (
	"math/bits"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sys/chans"
)

// Pool checks what peers send: many messages at once, in turn between peers, and hands them over in the order in which those of each
// peer and class came.
//
// Messages wait in lanes, one per peer and class, each with its own budget of bytes; only the reader of a full lane blocks.
// Workers take them in rounds. In a round every lane may spend its class's quantum of signature verifications; within a
// round TIMELY lanes come first and the lanes of a class take turns, one message, or one slice of a long one, a turn. So an
// urgent message overtakes, and yet no peer, whatever it sends in whatever class, keeps another peer's message waiting for
// longer than a round.
//
// A request can be large, or take a thousand verifications. BOUNDED requests therefore wait in lanes of
// their own, so that the votes that a peer sends after them overtake them, as they do in the transport.
// Catch-up messages likewise overtake a long backlog; see lanesFor.
type Pool struct {
	verifier *Verifier
	limits   wire.Limits
	budget   int
	oldAfter time.Duration // oldBacklog, except in tests
	done     sync.WaitGroup
	token    chan struct{}

	executed, ordered, farthest, proven atomic.Uint64 // see wire.Needs
	leader                              atomic.Uint32 // a group.ID; 0 if unknown
	// told is, by peer, the last ordinal beyond the window of which it has brought a message that was passed on.
	told []atomic.Uint64
	// requests is, by origin, the last executed request; see Executed.
	requests [group.MaxReplicas]atomic.Uint64

	mu     sync.Mutex // guards the rest
	work   sync.Cond
	closed bool
	counts []PeerStats
	class  [laneKinds]classLanes // by class, less one; then requestLanes and catchUpLanes
}

// Indices in Pool.class of the additional lanes.
const (
	requestLanes = wire.Classes + iota // BOUNDED requests
	catchUpLanes                       // catch-up messages that bypass a backlog; they are taken as RECON
	laneKinds
)

// byUrgency is the indices of Pool.class in the order in which workers serve them within a round.
var byUrgency = [...]int{0, catchUpLanes, 1, requestLanes, 2, 3}

// classLanes is the lanes of one class. Peers are in a set if their lane is in that state.
type classLanes struct {
	lanes  []lane    // by group.ID.Index
	unread group.Set // has items that no worker has taken
	funded group.Set // may spend in this round
	ready  group.Set // has an item to take at the head
	worked group.ID  // whose turn it was, of workers
	taken  group.ID  // whose turn it was, of the consumer
	turn   bool      // the additional lanes of this class had the last turn; see source
}

// quanta is what a lane of each class may spend in a round, in signature verifications.
var quanta = [laneKinds]int{16, voteQuantum, 4, 4, requestLanes: 16, catchUpLanes: 32}

// leaderQuantum is the quantum of the leader's TIMELY lane, for each replica. A proposal has a summary of every replica
// and overtakes the original summaries, so with an ordinary quantum a correct leader's proposals and PONGs would queue
// up at a busy replica, which would then suspect it.
const leaderQuantum = 8

// voteQuantum is the quantum of a BOUNDED lane, which holds no requests. Even the cheapest vote is charged a
// verification, so with equal quanta a busy replica would fall behind in the votes. It would then not see that requests
// are certified, and verify them all.
const voteQuantum = 48

// slice is how many signatures a worker verifies for one message before others get their turn. Only updates and the
// certificates of a REPORT are cut into slices: everything else that a message can hold is bounded by the size of the group.
const slice = 16

// stretch is how many signatures a worker verifies before it lets other goroutines run; one slice if a TIMELY
// message is ready. The consumer signs and syncs once for all that it is given, so short stretches slow a replica down.
const stretch = 4 * slice

// PeerStats is what one peer has sent since the pool was made.
type PeerStats struct {
	Accepted uint64          // messages found good
	Refused  [Reasons]uint64 // messages refused, by Reason
	Bytes    int             // taken of the peer's budgets now
}

func (s *PeerStats) count(why Reason) {
	if why == 0 {
		s.Accepted++
	} else {
		s.Refused[why]++
	}
}

// NewPool starts a pool of workers (0: one per processor) for messages of n replicas. Each lane holds budgetBytes; a
// message that is larger is let in when its lane is empty.
func NewPool(v *Verifier, limits wire.Limits, n, workers, budgetBytes int) *Pool {
	p := &Pool{verifier: v, limits: limits, budget: budgetBytes, token: make(chan struct{}, 1),
		oldAfter: oldBacklog,
		counts:   make([]PeerStats, n),
		told:     make([]atomic.Uint64, n)}
	p.work.L = &p.mu
	for c := range p.class {
		p.class[c].lanes = make([]lane, n)
		for i := range p.class[c].lanes {
			l := &p.class[c].lanes[i]
			l.space.L, l.credit = &p.mu, quanta[c]
			p.class[c].funded = p.class[c].funded.With(group.FromIndex(i))
		}
	}
	if workers <= 0 {
		workers = runtime.GOMAXPROCS(0)
	}
	for range workers {
		p.done.Go(p.run)
	}
	return p
}

// Offer queues a message of a peer, and blocks while the peer's lane is full. raw belongs to the pool from now on. There
// must be one caller at a time per peer and class. What is offered for no peer or class, or after Close, is dropped.
func (p *Pool) Offer(from group.ID, class wire.Class, raw []byte) {
	if from < 1 || int(from) > len(p.counts) || class < wire.Timely || int(class) > wire.Classes {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.lanesFor(from, class, wire.KindOf(raw))
	l := &c.lanes[from.Index()]
	for !p.closed && l.bytes > 0 && l.bytes+len(raw)+itemOverhead > p.budget {
		l.space.Wait()
	}
	if p.closed {
		return
	}
	l.push(raw)
	p.settle(c, from)
	if wire.Unsigned(raw) && l.last() && c.funded.Has(from) { // checked before a worker would be awake
		i := p.verifier.inspector.Get().(*inspection)
		p.serve(i, c, from)
		p.verifier.inspector.Put(i)
		return
	}
	p.work.Signal()
}

// Take appends up to limit checked messages of a class to dst, peers in turn, and never blocks. There is one consumer.
func (p *Pool) Take(dst []*wire.Envelope, class wire.Class, limit int) []*wire.Envelope {
	dst, _ = p.TakeFrom(dst, nil, class, limit)
	return dst
}

// TakeFrom is Take, and appends to by, for each of the messages, who brought it: not its signer, if it was passed on.
func (p *Pool) TakeFrom(dst []*wire.Envelope, by []group.ID, class wire.Class, limit int) ([]*wire.Envelope, []group.ID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for ; limit > 0; limit-- {
		c := p.source(class)
		if c.ready == 0 {
			break
		}
		c.taken = following(c.ready, c.taken)
		l := &c.lanes[c.taken.Index()]
		dst, by = append(dst, l.pop()), append(by, c.taken)
		p.settle(c, c.taken)
	}
	p.notify()
	return dst, by
}

// source chooses the lanes from which the next message of a class is taken. The ordinary and the additional lanes of a
// class alternate, so that neither can starve the other.
func (p *Pool) source(class wire.Class) *classLanes {
	c := &p.class[class-1]
	additional := c
	switch class {
	case wire.Bounded:
		additional = &p.class[requestLanes]
	case wire.Recon:
		additional = &p.class[catchUpLanes]
	}
	if additional.ready != 0 {
		if c.turn = !c.turn; c.turn || c.ready == 0 {
			return additional
		}
	}
	return c
}

// Ready has a token when there may be something to take.
func (p *Pool) Ready() <-chan struct{} { return p.token }

// Stats is what each peer has sent, by group.ID.Index.
func (p *Pool) Stats() []PeerStats {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := append([]PeerStats(nil), p.counts...)
	for i := range all {
		for c := range p.class {
			all[i].Bytes += p.class[c].lanes[i].bytes
		}
	}
	return all
}

// Close stops the workers, frees blocked callers of Offer, and waits for the workers.
func (p *Pool) Close() {
	p.mu.Lock()
	p.closed = true
	p.work.Broadcast()
	for c := range p.class {
		for i := range p.class[c].lanes {
			p.class[c].lanes[i].space.Broadcast()
		}
	}
	p.mu.Unlock()
	p.done.Wait()
}

// run is one worker.
func (p *Pool) run() {
	i := p.verifier.newInspection()
	p.mu.Lock()
	defer p.mu.Unlock()
	for work := 0; !p.closed; {
		c, from := p.claim()
		if from == 0 {
			p.work.Wait()
			p.awaitCPU()
			work = 0
			continue
		}
		if work += p.serve(i, c, from); work >= stretch || work >= slice && p.class[wire.Timely-1].ready != 0 {
			// The Go scheduler has no priorities. If busy workers waited to be preempted, an urgent message would
			// lose tens of milliseconds at each goroutine that it passes, and peers would suspect a correct leader.
			p.mu.Unlock()
			runtime.Gosched()
			p.mu.Lock()
			p.awaitCPU()
			work = 0
		}
	}
}

// serve checks the next message of a lane, or the next slice of a long one, and returns its cost. The caller holds
// the lock.
func (p *Pool) serve(i *inspection, c *classLanes, from group.ID) int {
	l := &c.lanes[from.Index()]
	position, what := l.read()
	p.spend(c, from, 1) // now, so that other workers turn to other lanes
	p.settle(c, from)
	p.mu.Unlock()
	env, at, why := p.check(i, l, from, position, &what)
	p.mu.Lock()
	if why == 0 && at != whole {
		l.pause(position, env, at)
	} else {
		l.finish(position, env)
		p.counts[from.Index()].count(why)
	}
	cost := max(1, i.charge())
	if why == Superseded && p.old(&what) {
		cost = l.dropCost(i.units)
	}
	p.spend(c, from, cost-1)
	p.settle(c, from)
	p.notify()
	return cost
}

// claim chooses the lane whose next message is checked next; 0 if none waits.
func (p *Pool) claim() (*classLanes, group.ID) {
	for {
		waiting := group.Set(0)
		for _, i := range byUrgency {
			c := &p.class[i]
			if s := c.unread.Intersect(c.funded); s != 0 {
				c.worked = following(s, c.worked)
				return c, c.worked
			}
			waiting = waiting.Union(c.unread)
		}
		if waiting == 0 {
			return nil, 0
		}
		p.nextRound()
	}
}

// nextRound gives every lane its quantum. What a lane has not spent is lost; what it has overspent, it owes.
func (p *Pool) nextRound() {
	for i := range p.class {
		c := &p.class[i]
		for j := range c.lanes {
			l, quantum := &c.lanes[j], quanta[i]
			if i == int(wire.Timely)-1 && group.FromIndex(j) == group.ID(p.leader.Load()) {
				quantum = max(quantum, leaderQuantum*len(c.lanes))
			}
			if l.credit = min(l.credit, 0) + quantum; l.credit > 0 {
				c.funded = c.funded.With(group.FromIndex(j))
			}
		}
	}
}

// spend charges a lane for work. A negative cost is a refund.
func (p *Pool) spend(c *classLanes, from group.ID, cost int) {
	l := &c.lanes[from.Index()]
	if l.credit -= cost; l.credit <= 0 {
		c.funded = c.funded.Without(from)
	} else {
		c.funded = c.funded.With(from)
	}
}

// check checks one message without the lock, or the next slice of a long one; at is where to go on.
func (p *Pool) check(i *inspection, l *lane, from group.ID, position uint64, what *item) (
	e *wire.Envelope, at int, why Reason) {
	i.cost, i.units = 0, 0
	if e = what.env; e == nil {
		if e, why = p.open(i, l, from, position, what); why != 0 {
			return nil, 0, why
		}
	}
	if at, why = i.parts(e, what.at, slice); why != 0 {
		return nil, 0, why
	}
	return e, at, 0
}

// open decodes a message and checks everything but its parts.
func (p *Pool) open(i *inspection, l *lane, from group.ID, at uint64, what *item) (*wire.Envelope, Reason) {
	raw := what.raw
	e, work, err := p.limits.DecodeCounted(raw)
	i.units += decodingUnits(len(raw), work)
	if err != nil {
		return nil, Malformed
	}
	if !MayBring(from, e) {
		return nil, Misdirected
	}
	p.mu.Lock()
	again := l.holds(&e.Digest, at)
	p.mu.Unlock()
	if again {
		return nil, Duplicate
	}
	if p.old(what) && p.overtaken(e) {
		return nil, Superseded
	}
	var why Reason
	e.WindowEnd, why = p.worthwhile(from, e, i.proofs)
	return e, why
}

// MayBring reports whether a peer may send us e: what it has signed itself, and what replicas pass on for others,
// which is PRE-PREPAREs and REPLAYs (flooded, and the former recalled), PO-REQUESTs (fetched from any holder) and
// REPORTs (recalled).
func MayBring(from group.ID, e *wire.Envelope) bool {
	switch e.Kind {
	case wire.KindPrePrepare, wire.KindPreorderRequest, wire.KindReport, wire.KindReplay:
		return true
	}
	return e.Sender == from
}

// settle brings what the sets say of a lane up to date.
func (p *Pool) settle(c *classLanes, from group.ID) {
	l := &c.lanes[from.Index()]
	l.dropRefused()
	c.ready, c.unread = c.ready.Without(from), c.unread.Without(from)
	if l.ready() {
		c.ready = c.ready.With(from)
	}
	if l.unread() {
		c.unread = c.unread.With(from)
	}
	l.space.Broadcast()
}

// notify leaves a token if there is something to take.
func (p *Pool) notify() {
	for i := range p.class {
		if p.class[i].ready != 0 {
			chans.Wake(p.token)
			return
		}
	}
}

// following is the member of s whose turn it is after id's: the next one, or the first.
func following(s group.Set, id group.ID) group.ID {
	if later := s &^ (1<<id - 1); later != 0 {
		s = later
	}
	return group.ID(bits.TrailingZeros64(uint64(s)) + 1)
}
