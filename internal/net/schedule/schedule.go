// Package schedule decides which frame goes to a peer next. It is a state machine without clocks, locks or goroutines: its
// owner passes in the time, and the writers of the peer's connections pull frames when they can write, so that queues stay
// here, where they are fair.
//
// Classes have strict priority, TIMELY first, except that RECON and BULK are each guaranteed a share of a paced link.
// Within a class, sources get equal bytes, and a source's frames that yield go after its others. TIMELY is policed per
// source. The schedulers of several peers can share an Uplink. See docs/adr/0008-sealed-datagrams.md.
package schedule

import (
	"math"
	"time"

	"github.com/primebft/prime/internal/net/fairqueue"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/transport"
)

// Contract is how much TIMELY traffic one source may send; what exceeds it is sent as BOUNDED. The zero Contract is no limit.
type Contract struct {
	BytesPerSecond int // long-term rate
	Burst          int // bytes that may come at once; at least the largest TIMELY frame, or that frame is always demoted
}

// Supply has frames for a peer that do not wait here: whoever passes on the messages of others keeps them where it is
// fair between those, until the link can send one. They go after what is queued here.
type Supply interface {
	Waits(c transport.Class) bool
	Next(c transport.Class) []byte // nil if there is none after all
}

// Options say what one peer's link may carry.
type Options struct {
	Sources     int      // replicas that frames are charged to: 1..Sources
	BudgetBytes int      // most bytes that wait in one class; each frame is charged 32 more than it has
	RateBits    int64    // how fast the link is written in all, bits/s; 0: as fast as it goes, each class independently
	Uplink      *Uplink  // a rate that the link shares with others, in addition to RateBits; may be nil
	LongBurst   bool     // RateBits allows a burst of 10 ms instead of 2 ms
	ReconShare  float64  // share of a paced link that RECON is guaranteed
	Timely      Contract // per source
	Supply      Supply   // nil: there is none
}

// ackBytes exceeds the packets that only acknowledge or probe a lane.
const ackBytes = 512

// floorShare is the share of a link that BULK is certain of, and the least that RECON may have.
const floorShare = 0.05

// minBurst is two packets: the least that is written at once on a link with a rate.
const minBurst = 3000

// burstSeconds of traffic may be written at once, because timers are not exact.
const burstSeconds = 0.002

// longBurstSeconds also covers timers that are late because the CPUs are busy. A TIMELY packet can wait that long in a
// router. It applies to an uplink, and with Options.LongBurst.
const longBurstSeconds = 0.01

// controlOverdraft is the number of bytes by which acknowledgements and probes may overdraw a rate.
const controlOverdraft = 2 * minBurst

// Scheduler holds what waits for one peer. It is not safe for concurrent use.
type Scheduler struct {
	queues   [wire.Classes]queue
	ready    [wire.Classes]bool // the writer of the class waits for frames
	held     [wire.Classes]bool // it has something to send beside what is queued here
	contract fairqueue.Contract
	timely   []clock.Budget // by source; nil: no contract
	demoted  []uint64       // by source
	paced    bool
	supply   Supply
	link     allowance
	floor    [wire.Classes]allowance // RECON and BULK only
	uplink   *Uplink
	account  int // this link's index in uplink
	burst    int
	borrower transport.Class // RECON or BULK, whichever last exceeded its floor; they alternate
}

// allowance is a budget with its rate.
type allowance struct {
	budget clock.Budget
	rate   clock.ByteRate
}

func newAllowance(perSecond, burst float64) allowance {
	return allowance{rate: fairqueue.Contract{Rate: int(perSecond), Burst: int(burst)}.ByteRate()}
}

func (a *allowance) next() clock.Instant                { return a.budget.Next(a.rate) }
func (a *allowance) spend(now clock.Instant, bytes int) { a.budget.Spend(now, a.rate, bytes) }

// New returns an empty scheduler.
func New(o Options) *Scheduler {
	s := &Scheduler{demoted: make([]uint64, o.Sources+1), paced: o.RateBits > 0 || o.Uplink != nil, supply: o.Supply}
	for i := range s.queues {
		s.queues[i] = newQueue(o.Sources+1, o.BudgetBytes)
	}
	if o.Timely.BytesPerSecond > 0 {
		s.contract = fairqueue.Contract{Rate: o.Timely.BytesPerSecond, Burst: o.Timely.Burst}
		s.timely = make([]clock.Budget, o.Sources+1)
	}
	if s.paced {
		s.setRates(o)
	}
	return s
}

// setRates sets the limits of a paced link. The floors are shares of the rate that the link is guaranteed.
func (s *Scheduler) setRates(o Options) {
	rate, burst := math.Inf(1), math.Inf(1)
	if o.RateBits > 0 {
		rate = float64(o.RateBits) / 8
		burst = max(minBurst, rate*burstSeconds)
		if o.LongBurst {
			burst = max(minBurst, rate*longBurstSeconds)
		}
		s.link = newAllowance(rate, burst)
	}
	if o.Uplink != nil {
		s.uplink, s.account = o.Uplink, o.Uplink.join()
		rate, burst = min(rate, o.Uplink.share), min(burst, o.Uplink.burst())
	}
	s.burst = int(max(minBurst, burst))
	floor := func(share float64) allowance { return newAllowance(rate*share, max(minBurst, burst*share)) }
	s.floor[index(transport.Recon)] = floor(min(1, max(floorShare, o.ReconShare)))
	s.floor[index(transport.Bulk)] = floor(floorShare)
}

func index(c transport.Class) int { return int(c) - 1 }

// repair reports whether a class has a floor.
func repair(c transport.Class) bool { return c >= transport.Recon }

// Paced reports whether the classes share a rate, so that what one takes matters to the others.
func (s *Scheduler) Paced() bool { return s.paced }

// Burst returns about how many bytes a paced link may send at once.
func (s *Scheduler) Burst() int { return s.burst }

// Verdict is what became of a pushed frame.
type Verdict struct {
	Class   transport.Class // where it was queued
	Queued  bool
	Demoted bool // it exceeded its source's TIMELY contract
	Dropped int  // frames dropped, itself included if it was not queued
}

// Push queues a frame. Its class must be valid; a source that is not a replica is an account of its own.
func (s *Scheduler) Push(now clock.Instant, f transport.Frame) Verdict {
	if f.Source < 0 || f.Source >= len(s.demoted) {
		f.Source = 0
	}
	v := Verdict{Class: f.Class}
	if f.Class == transport.Timely && s.timely != nil &&
		!s.contract.Admit(&s.timely[f.Source], now, len(f.Bytes)+FrameCost) {
		v.Class, v.Demoted = transport.Bounded, true
		s.demoted[f.Source]++
	}
	v.Dropped, v.Queued = s.queues[index(v.Class)].push(now, f.Source, f.Yields, f.Bytes)
	return v
}

// Reserve sets how many bytes of a class have been taken but still wait, and so count against its budget. The queue
// keeps a quarter of the budget, and at least one frame, for frames that can overtake them.
func (s *Scheduler) Reserve(c transport.Class, bytes int) {
	q := &s.queues[index(c)]
	q.reserved = min(bytes, q.budget-q.budget/4)
}

// Expire drops the frames of a class that were queued before a time, and returns how many.
func (s *Scheduler) Expire(c transport.Class, before clock.Instant) (dropped int) {
	return s.queues[index(c)].expire(before)
}

// Demoted is how many frames of a source, 1..Sources, exceeded its TIMELY contract.
func (s *Scheduler) Demoted(source int) uint64 { return s.demoted[source] }

// Take appends to dst the frames that the writer of a class should write now, about limit bytes (the last frame may exceed
// it). If there are none the writer is ready from now on, and at is when to call again even if nobody pushes or takes
// anything. With a rate, whoever takes frames must then let all ready writers call again; see also First.
func (s *Scheduler) Take(now clock.Instant, c transport.Class, limit int, dst [][]byte) (_ [][]byte, at clock.Instant) {
	s.ready[index(c)] = true
	before := len(dst)
	for n := 0; n < limit && s.pending(c); {
		if s.paced {
			if at = s.allowed(now, c); at > now {
				break
			}
		}
		frame, _ := s.Pop(c, true)
		if frame == nil {
			break
		}
		n += len(frame) + FrameCost
		if s.paced {
			s.charge(now, c, len(frame)+FrameCost)
		}
		dst = append(dst, frame)
	}
	if len(dst) > before {
		s.ready[index(c)] = false
		return dst, now
	}
	if !s.pending(c) {
		at = clock.Never
	}
	return dst, at
}

// Permit is Take in steps, for a writer that sends packets rather than frames: a large frame makes many packets, and between two
// of them more urgent ones may slip in. Permit is when the writer of a class, which must have something to send, may send its next
// packet: now, later, or Never if another class has to go first. It is ready from now on; see Busy. Whoever may send takes frames
// with Pop if it needs any, and says with Spend what the packet took of the link.
func (s *Scheduler) Permit(now clock.Instant, c transport.Class) (at clock.Instant) {
	i := index(c)
	s.ready[i], s.held[i] = true, true
	if !s.paced {
		return now
	}
	return s.allowed(now, c)
}

// Pop removes the frame of a class whose turn it is, or of those that do not yield only, and says whether it yields; nil if there
// is none.
func (s *Scheduler) Pop(c transport.Class, yielding bool) (frame []byte, yields bool) {
	q := &s.queues[index(c)]
	switch {
	case yielding && q.frames > 0:
		urgent := q.urgent
		frame = q.pop()
		return frame, q.urgent == urgent
	case !yielding && q.urgent > 0:
		return q.popUrgent(), false
	case s.supplied(c, yielding):
		return s.supply.Next(c), false
	}
	return nil, false
}

// supplied reports whether the supply has frames of a class. Except for TIMELY, they are held back together with
// frames that yield, because a supply does not distinguish the two.
func (s *Scheduler) supplied(c transport.Class, yielding bool) bool {
	return s.supply != nil && (yielding || c == transport.Timely) && s.supply.Waits(c)
}

// pending reports whether there are frames of a class, wherever they wait.
func (s *Scheduler) pending(c transport.Class) bool {
	return s.queues[index(c)].frames > 0 || s.supplied(c, true)
}

// Waits reports whether a class has a frame for Pop.
func (s *Scheduler) Waits(c transport.Class, yielding bool) bool {
	q := &s.queues[index(c)]
	return q.urgent > 0 || yielding && q.frames > 0 || s.supplied(c, yielding)
}

// Spend charges what a packet of a class took of the link. Packets that could not wait, for example acknowledgements, may make
// the link overdrawn.
func (s *Scheduler) Spend(now clock.Instant, c transport.Class, n int) {
	s.ready[index(c)], s.held[index(c)] = false, false
	if s.paced {
		s.charge(now, c, n)
	}
}

// Busy says that the writer of a class does not wait for frames, for example because it has no connection: others need not
// wait for it. It
// reports whether they did.
func (s *Scheduler) Busy(c transport.Class) bool {
	was := s.ready[index(c)]
	s.ready[index(c)], s.held[index(c)] = false, false
	return was
}

// allowed is when a class may send: now, later, or Never if it has to wait for another class to send first.
func (s *Scheduler) allowed(now clock.Instant, c transport.Class) clock.Instant {
	if at := s.next(now, 0); now < at {
		return at
	}
	if s.First(now) != c {
		return clock.Never
	}
	return now
}

// next returns when both rates allow a packet that may overdraw them by the given bytes.
func (s *Scheduler) next(now clock.Instant, overdraft int) clock.Instant {
	at := now
	if s.link.rate.PerSecond > 0 {
		at = max(at, s.link.next().Add(-s.link.rate.Time(overdraft)))
	}
	if s.uplink != nil {
		at = max(at, s.uplink.next(now, s.account, overdraft))
	}
	return at
}

// PermitControl returns when an acknowledgement or a probe may leave. These do not wait for other packets, but a peer
// that provokes many of them gets no more than the rate of its link.
func (s *Scheduler) PermitControl(now clock.Instant) clock.Instant {
	return s.next(now, controlOverdraft)
}

// Ready reports whether the writer of a class waits for its turn.
func (s *Scheduler) Ready(c transport.Class) bool { return s.ready[index(c)] }

// First is the class of a link with a rate that should send now, of those whose writers are ready; 0 if none may. It changes
// with time: a writer that was told to wait for another class may be first before that class has sent. Whoever is told to wait
// must therefore let the first class's writer call again.
func (s *Scheduler) First(now clock.Instant) transport.Class {
	for c := transport.Recon; c <= transport.Bulk; c++ {
		if i := index(c); s.waits(c) && now >= s.floor[i].next() {
			return c
		}
	}
	order := [...]transport.Class{transport.Timely, transport.Bounded, transport.Recon, transport.Bulk}
	if s.borrower == transport.Recon {
		order[2], order[3] = order[3], order[2]
	}
	for _, c := range order {
		if s.waits(c) {
			return c
		}
	}
	return 0
}

// waits reports whether a class has frames and a writer that would write them.
func (s *Scheduler) waits(c transport.Class) bool {
	return s.ready[index(c)] && (s.held[index(c)] || s.pending(c))
}

func (s *Scheduler) charge(now clock.Instant, c transport.Class, n int) {
	s.link.spend(now, n)
	if s.uplink != nil {
		s.uplink.spend(now, s.account, n)
		if c == transport.Recon && n > ackBytes {
			s.uplink.reconcile(now)
		}
	}
	if floor := &s.floor[index(c)]; repair(c) && now >= floor.next() { // using spare capacity does not cost the floor
		floor.spend(now, n)
	} else if repair(c) {
		s.borrower = c
	}
}

// Queued is the bytes charged for all frames that wait.
func (s *Scheduler) Queued() int {
	sum := 0
	for i := range s.queues {
		sum += s.queues[i].bytes
	}
	return sum
}

// Ages returns how long the oldest frame of each class has waited.
func (s *Scheduler) Ages(now clock.Instant) (ages [wire.Classes]time.Duration) {
	for class := range s.queues {
		q := &s.queues[class]
		for i := 0; q.frames > 0 && i < len(q.sources); i++ {
			for _, c := range q.sources[i].chains {
				if c.head != none {
					ages[class] = max(ages[class], now.Sub(q.slots[c.head].since))
				}
			}
		}
	}
	return ages
}
