package preorder

import (
	"cmp"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

// Flow control (docs/spec/ordering.md). Every replica verifies and logs every request, and limits.in_flight
// requests can hold many seconds of that work. Peers would take the wait for loss, and the leader's proposals would
// wait for large WAL commits. So an origin keeps only as much work in flight as a quorum acknowledges within a target
// latency. The window does not wait for ordering, so a Byzantine leader can neither close nor shrink it. None of this
// state is logged: it decides only when a request is sent.

// Work is measured in bytes.
const (
	// signatureWork is the least work of a batch that its client has signed.
	signatureWork = 2 << 10
	// firstWindow is the work that may be in flight before any latency has been measured.
	firstWindow = 512 * signatureWork
	// leastWindow is added to every computed window. It guarantees progress, and makes the windows of origins that
	// compete for the same CPUs converge to equal sizes.
	leastWindow = 64 * signatureWork
	// maxWindow limits the estimate that a very short latency gives.
	maxWindow = 128 << 20
	// windowRequests is the number of requests that a large window is divided into, so that peers verify one while
	// another is in transit, and acknowledgements arrive steadily.
	windowRequests = 4
	// leastBatch is the smallest part that a window is divided into. The votes for a request cost about as much as
	// verifying tens of updates.
	leastBatch = 256 * signatureWork
)

// flow is an origin's flow control. The zero value is ready.
type flow struct {
	flights   []flight      // own requests that are not preordered, except offers, oldest first
	inFlight  int           // work of flights
	limit     int           // of inFlight; 0: firstWindow
	least     time.Duration // lowest latency of a request so far; 0: none was measured
	last      time.Duration // latency of the newest preordered request; 0 under light load
	restarted bool          // endInitialOutage has discarded the first flights; later ones are timed, however slow
}

// flight is one own request in the window.
type flight struct {
	seq      uint64
	work     int
	inFlight int // when it was sent, including its own work
	sent     clock.Instant
}

// work returns what updates count against the window, given the number of their signatures and their cost.
func work(checks, bytes int) int {
	return max(bytes, min(checks, 2*maxWindow/signatureWork)*signatureWork) // no overflow with 32 bits
}

func (f *flow) window() int { return cmp.Or(f.limit, firstWindow) }

// free is the work that may be introduced now. It is negative after the window has shrunk.
func (f *flow) free() int { return f.window() - f.inFlight }

// batch is the work of a full request. Full requests fill the window, or it could not grow.
func (f *flow) batch() int {
	requests := min(max(f.window()/leastBatch, 1), windowRequests)
	return (f.window() + requests - 1) / requests
}

// target is the latency that the window aims at. On a slow network it follows the latency without load, or the window
// could not fill the path.
func (f *flow) target(retransmit time.Duration) time.Duration {
	return min(max(retransmit/4, 2*f.least), retransmit)
}

// saturated reports whether a request that is not full waits for those in flight, as in TCP's avoidance of the silly
// window syndrome. Otherwise a shrinking window is spent on ever smaller requests, whose votes slow the cluster down
// further. An origin never waits with at most leastWindow outstanding, or with only a transfer point to send.
func (s *State) saturated() bool {
	f := &s.flow
	outstanding, target := f.inFlight+work(s.pendingChecks, s.pendingBytes), f.target(s.cfg.Retransmit)
	if outstanding <= leastWindow || s.pendingBytes == 0 {
		return false
	}
	if len(f.flights) >= windowRequests && f.last > max(target/2, 2*f.least) { // a slow network alone is no queue
		return true
	}
	return f.inFlight > 0 && (outstanding > f.window() || f.last > target)
}

// sent records an own request whose updates cost so many bytes. An offer is neither counted nor timed, because the
// leader decides how long it takes. Config.OfferBytes limits offers instead.
func (f *flow) sent(now clock.Instant, m *wire.PreorderRequest, bytes int) {
	if w := work(m.Checks(), bytes); !m.Offered() {
		f.inFlight += w
		f.flights = append(f.flights, flight{m.Seq, w, f.inFlight, now})
	} else if len(f.flights) == 0 {
		f.last = 0
	}
}

// OwnRequests is core.Replica.OwnRequests.
func (s *State) OwnRequests() (sent, executed uint64) {
	return s.sent, s.lanes[s.cfg.Self.Index()].executed
}

// adaptWindow removes preordered requests from the window and resizes it. A request that left with work k in flight
// and took d shows that a quorum handles at least k/d of this origin's work per unit of time.
func (s *State) adaptWindow(now clock.Instant) {
	f, done := &s.flow, s.lanes[s.cfg.Self.Index()].preordered
	s.endInitialOutage(now)
	for ; len(f.flights) > 0 && f.flights[0].seq <= done; f.flights = f.flights[1:] {
		one := f.flights[0]
		f.inFlight -= one.work
		f.last = max(now.Sub(one.sent), time.Microsecond)
		f.least = min(cmp.Or(f.least, f.last), f.last)
		target := f.target(s.cfg.Retransmit)
		fits := int64(one.inFlight) * target.Microseconds() / f.last.Microseconds()
		limit := leastWindow + int(min(fits, maxWindow))
		if f.last <= target { // a small estimate may only mean that little was submitted
			limit = max(limit, f.window())
		}
		f.limit = limit
	}
}

// endInitialOutage handles a start without a quorum, as after a forced reconfiguration. The first requests were then
// slow because they were lost, and not because of queues. So they are not timed, and the rest are repeated promptly.
func (s *State) endInitialOutage(now clock.Instant) {
	f, own := &s.flow, &s.lanes[s.cfg.Self.Index()]
	if f.least > 0 || f.restarted || len(f.flights) == 0 || f.inFlight > leastWindow {
		return
	}
	if f.flights[0].seq > own.preordered || now.Sub(f.flights[0].sent) <= 2*s.cfg.Retransmit {
		return
	}
	for _, one := range f.flights {
		if at := own.slots.At(one.seq); at != nil {
			at.resend = backoff{}
		}
	}
	f.flights, f.inFlight, f.restarted = nil, 0, true
}

// patience returns how long an own request waits for an acknowledgement before it is first repeated. That is half the
// retransmission interval, but longer while own requests are slow, or so many are in flight that they may be: a
// peer that has not acknowledged them is probably still verifying them.
func (f *flow) patience(interval time.Duration) time.Duration {
	least := interval / 2
	if f.inFlight > leastWindow {
		least = 2 * interval
	}
	return min(max(least, 2*f.last), 4*interval)
}

// noteLag records how long after the first news of it a request has arrived. Acknowledgements and proposals
// overtake requests that wait to be verified, so under load a request is known long before it is here.
func (s *State) noteLag(now clock.Instant, l *originLog, at *slot) {
	// The cap matters because a Byzantine replica can acknowledge a number long before its request exists.
	l.lag = max(min(now.Sub(at.seen), s.cfg.Retransmit), l.lag-l.lag/8)
}

// unverified reports whether a missing request is probably here already and waits to be verified, so that fetching it
// would bring a second copy. A request that a proposal needs is never taken for that: the latency bound covers it.
func (s *State) unverified(now clock.Instant, l *originLog, seq uint64, at *slot) bool {
	return seq > l.needed && now < at.seen.Add(2*l.lag)
}

// reportCertified tells the owner which requests of a lane were certified before they arrived. The window follows the
// fastest quorum, so a slower replica keeps up only because it does not verify these.
func (s *State) reportCertified(i int, out *effect.Output) {
	l := &s.lanes[i]
	l.certified = max(l.certified, l.preordered)
	for at := l.slots.At(l.certified + 1); at != nil && at.bound; at = l.slots.At(l.certified + 1) {
		if l.certified++; at.request == nil {
			out.Certified = append(out.Certified, wire.AckPart{ID: s.id(i, l.certified), Digest: at.digest, Certified: true})
		}
	}
}
