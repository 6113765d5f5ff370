package preorder

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// A Byzantine origin can withhold its requests from some correct replicas, which need them all as soon as they are
// ordered. So a replica limits both the rate at which it acknowledges an origin's requests, and the bytes that it has
// acknowledged and that could become eligible at once (docs/adr/0069-rates.md). None of this state is logged, because
// delaying an acknowledgement is always safe.

// AckHorizon returns for how long an origin can send at its full rate before its requests must become eligible, in a
// cluster with the given rate of proposals. That rate is the only cluster setting that reflects the network's delays.
func AckHorizon(proposalRate int) time.Duration {
	return min(max(16*clock.Interval(proposalRate), 64*time.Millisecond), time.Second)
}

// Before rules 7 there is no rate, and only the origin's link limits it. So that it cannot save up that capacity,
// stockpiled requests are acknowledged little faster than they arrived, once stockWindow bytes of them await execution.
const stockWindow = 128 << 10

// limitedFor is for how long an origin is reported as limited after one of its requests has had to wait.
const limitedFor = 2 * time.Second

// pace is the pacing of one lane: of its requests at the origin, and of its acknowledgements at other replicas.
type pace struct {
	bucket  clock.Bucket
	ration  clock.Ration  // of the application's time
	charges []charge      // acknowledged requests that count against the window, oldest first
	bytes   int           // sum of charges
	cost    time.Duration // likewise
	arrived clock.Instant // of the latest request
	limited clock.Instant // until when the origin is reported as limited
}

type charge struct {
	seq   uint64
	bytes int
	cost  time.Duration // at the origin's rates
}

// sharing forwards the summaries that have opened a full window. A Byzantine replica may have sent its summary to only
// some peers, and too few of them would then challenge a leader that lets the eligible requests pile up.
type sharing struct {
	clock.Pacer
	owed bool
}

// startPacing sets the bursts. That of acknowledgements is larger, so that it absorbs variations in message delay.
func (s *State) startPacing() {
	for i := range s.lanes {
		s.lanes[i].pace.bucket.Burst = s.cfg.Horizon / 2
	}
	s.ownPace().bucket.Burst = s.cfg.Horizon / 4
	s.sharing.Interval = s.cfg.Horizon / 2
}

func (s *State) ownPace() *pace { return &s.lanes[s.cfg.Self.Index()].pace }

// Ration sets the share of the application's time for the acknowledged requests of each origin.
func (s *State) Ration(now clock.Instant, share clock.Share) {
	for i := range s.lanes {
		s.lanes[i].pace.ration.Set(now, share)
	}
}

// hasRates reports whether the cluster has the rates of rules 7.
func (s *State) hasRates() bool { return s.cfg.Rates.Bytes > 0 }

func (s *State) windowFull(p *pace) bool {
	if !s.hasRates() {
		return p.bytes >= stockWindow
	}
	return p.cost >= s.cfg.Horizon
}

// noteArrival marks a request as stockpiled if it cannot be acknowledged yet. Its cost is less than the time that it
// took to arrive, so that the backlog of a correct origin drains after a lost message.
func (l *originLog) noteArrival(now clock.Instant, seq uint64, at *slot) {
	if seq > min(l.held+1, l.wanted) || seq > l.acked+1 && l.slots.At(seq-1).stockCost > 0 {
		at.stockCost = max(1, now.Sub(l.pace.arrived)/4*3)
	}
	l.pace.arrived = now
}

// paces reports whether the acknowledgement of a request counts against the limits of its lane.
func (s *State) paces(i int, at *slot) bool {
	return i != s.cfg.Self.Index() && !at.named && (s.hasRates() || at.stockCost > 0)
}

// pacedByPeer reports whether a request need not wait because a correct peer has let it pass, or its origin is correct:
// if the origin is Byzantine, one of f other replicas is not. A replica that was paused thus catches up at once.
func (s *State) pacedByPeer(i int, at *slot) bool {
	if at.bound || !s.hasRates() { // the peer may have received a stockpiled request in order
		return at.bound
	}
	var peers group.Set
	for k := range at.tallies {
		if t := &at.tallies[k]; t.digest == at.request.Digest {
			peers = t.ackers.Without(group.FromIndex(i))
		}
	}
	return peers.Len() >= s.cfg.Group.F()
}

// ackTurn returns when the next request of a lane may be acknowledged, or Never if that takes another message.
func (s *State) ackTurn(i int) clock.Instant {
	seq := s.mayAck(i)
	if seq == 0 {
		return clock.Never
	}
	switch l, at := &s.lanes[i], s.lanes[i].slots.At(seq); {
	case !s.paces(i, at) || s.pacedByPeer(i, at):
		return 0
	case !s.hasRates() && !s.windowFull(&l.pace):
		return 0
	case s.hasRates() && s.windowFull(&l.pace):
		return clock.Never
	default:
		return max(l.pace.bucket.Next(), l.pace.ration.Next())
	}
}

// ackAt returns when the next PO-ACK is due, or Never.
func (s *State) ackAt() clock.Instant {
	first := clock.Never
	for i := range s.lanes {
		first = min(first, s.ackTurn(i))
	}
	return max(first, s.ack.Next())
}

// chargeAck counts an acknowledged request, even one that did not have to wait. Otherwise an origin could multiply its
// rate by letting different replicas go first.
func (s *State) chargeAck(now clock.Instant, i int, seq uint64) {
	l := &s.lanes[i]
	if at := l.slots.At(seq); s.paces(i, at) {
		p, bytes := &l.pace, len(at.request.Content)
		cost := s.cfg.Rates.Cost(at.request.Msg.(*wire.PreorderRequest))
		if s.hasRates() {
			p.bucket.Take(now, clock.Tolerant(cost))
		} else {
			p.bucket.Take(now, at.stockCost)
		}
		p.ration.Take(now, len(at.request.Msg.(*wire.PreorderRequest).Updates))
		p.charges = append(p.charges, charge{seq, bytes, cost})
		p.bytes, p.cost = p.bytes+bytes, p.cost+cost
		s.openWindow(i)
	}
}

// openWindow releases the charges of requests that are executed or, from rules 7 on, eligible. Eligibility does not
// depend on the leader, which therefore cannot keep the window of a correct origin closed.
func (s *State) openWindow(i int) {
	l := &s.lanes[i]
	for p := &l.pace; len(p.charges) > 0; p.charges = p.charges[1:] {
		oldest := p.charges[0]
		if oldest.seq > l.executed && (!s.hasRates() || !s.windowFull(p) ||
			s.covering(i, oldest.seq).Minus(s.blacklist).Len() < s.cfg.Group.Quorum()) {
			return
		}
		p.bytes, p.cost = p.bytes-oldest.bytes, p.cost-oldest.cost
		s.sharing.owed = s.sharing.owed || oldest.seq > l.executed
	}
}

// advancePacing opens the windows, and notes the origins whose requests have to wait.
func (s *State) advancePacing(now clock.Instant) {
	s.throttled = false
	for i := range s.lanes {
		s.openWindow(i)
		if s.mayAck(i) != 0 && now < s.ackTurn(i) {
			s.lanes[i].pace.limited = now.Add(limitedFor)
		}
	}
}

// ShareRows reports whether the rows are to be forwarded to all peers now, and if so counts that as done.
func (s *State) ShareRows(now clock.Instant) bool {
	if !s.sharing.owed || !s.sharing.Due(now) {
		return false
	}
	s.sharing.owed = false
	s.sharing.Done(now)
	return true
}

// withinRate reports whether this replica may introduce a request now, and notes it if not.
func (s *State) withinRate(now clock.Instant) bool {
	p := s.ownPace()
	if s.throttled = now < p.bucket.Next(); s.throttled {
		p.limited = now.Add(limitedFor)
	}
	return !s.throttled
}

// Limited returns the origins whose requests pacing has recently delayed at this replica.
func (s *State) Limited(now clock.Instant) (origins group.Set) {
	for i := range s.lanes {
		if now < s.lanes[i].pace.limited {
			origins = origins.With(group.FromIndex(i))
		}
	}
	return origins
}
