package router

import (
	"slices"
	"time"
)

// Between sites, one replica's rate is a small part of the cluster's. A client that needs more than that rate spreads
// its updates: it uses the capacity that other replicas have to spare, and yields when a queue builds up there. The
// inputs are its own load and the times of verified results, so no replica's report can make it spread.
//
// Work is the time for which updates occupy one replica's rate. The client uses at most half of the rate of each
// replica other than home. It also limits its pending work there, and adjusts that limit after every round, in which as
// much work completes (adjustLimit):
//
//	state    becomes  when
//	unused   active   it gets its first run of updates
//	active   resting  it is slower than home at the least limit, or the mean of a round exceeds Retry/2
//	active   resting  an update is withdrawn, or is an outlier
//	active   unused   the client has not been heavy for Retry
//	resting  unused   its rest ends

const (
	// updateOverhead is the least that the rate in bytes adds to a payload.
	updateOverhead = 64
	// A client is heavy once its work exceeds heavyShare percent of the time, by heavyBurst. No published load does. It
	// stays heavy for at most heavyHold after its load has fallen.
	heavyShare, heavyBurst, heavyHold = 75, time.Second, 250 * time.Millisecond
	// runsPerRetry sets the work of a run: consecutive updates that go to one replica, and so can share a signature.
	runsPerRetry = 64
	// A limit grows by at most growthRuns in a round. That is also home's round, and the burst beyond half of a rate.
	growthRuns = 4
	// maxSpreadWork is the work of the largest update that is spread. The replica's own clients wait behind it.
	maxSpreadWork = 250 * time.Millisecond
	// A rest lasts for restRetries retry intervals, and doubles with each strike. maxStrikes gives 34 minutes or more.
	restRetries, maxStrikes = 4, 8
)

// Rates are the bytes and updates per second that one replica may introduce. With zero, a client never spreads.
type Rates struct{ Bytes, Updates int }

// work returns for how long an update with a payload of this size occupies the rates.
func (r Rates) work(size int) time.Duration {
	bytes := time.Duration(size+updateOverhead) * time.Second / time.Duration(r.Bytes)
	return max(bytes, time.Second/time.Duration(r.Updates))
}

// workload is a leaky bucket that drains at heavyShare of one replica's rate.
type workload struct {
	drainedAt time.Time
	emptyAt   time.Time // when it last got work after it had drained
	lightAt   time.Time // when it last got work without being heavy
}

func (w *workload) add(work time.Duration, now time.Time) {
	if !w.drainedAt.After(now) {
		w.emptyAt = now
	}
	if !w.heavy(now) {
		w.lightAt = now
	}
	w.drainedAt = now.Add(min(max(w.drainedAt.Sub(now), 0)+work*100/heavyShare, heavyBurst+heavyHold))
}

func (w *workload) heavy(now time.Time) bool { return w.drainedAt.Sub(now) > heavyBurst }

// sustained reports whether the work has kept up with heavyShare for heavyBurst, which a single burst cannot.
func (w *workload) sustained(now time.Time) bool {
	return w.drainedAt.After(now) && now.Sub(w.emptyAt) >= heavyBurst
}

// spreading is the state of a client that may spread its updates.
type spreading struct {
	shares        []share // by the index of the link; nil without rates
	total, atHome workload
	heavyAt       time.Time // when the client was last heavy
	saturatedAt   time.Time // when it last saturated home
	turn          int       // the index of the replica that gets the present run
	runLeft       time.Duration
	peak          time.Duration // home's longest recent latency; a shorter one replaces it after Retry
	peakAt        time.Time
}

// share is the client's use of one replica. Home has only a latency and a round.
type share struct {
	limit     time.Duration // of the pending work; zero unless the replica is active
	pending   time.Duration
	latency   time.Duration // the mean of the last round; zero if there is none
	round     round
	pacedAt   time.Time // when half of the rate would have carried the work that it was sent
	restUntil time.Time
	strikes   int       // rests for having delayed the client
	forgetAt  time.Time // of the strikes
}

// round collects the updates that a replica has completed since its limit was last adjusted.
type round struct {
	work, latencies time.Duration
	count           int
	limited         bool // the limit has made the replica miss a turn
}

// deactivate discards the limit and the measurements.
func (s *share) deactivate() { s.limit, s.latency, s.round = 0, 0, round{} }

// resetSpreading follows a change of the replicas or their rates.
func (r *Router) resetSpreading() {
	r.spread = spreading{}
	if r.cfg.Rates.Bytes > 0 && r.cfg.Rates.Updates > 0 {
		r.spread.shares = make([]share, len(r.cfg.Links))
	}
	r.ClearShares()
}

// ClearShares discards the limits, rests and strikes, and makes spread updates ordinary ones. The client calls it in
// each new epoch, because correct replicas have ended their sessions, and LinkDown has counted that against them.
func (r *Router) ClearShares() {
	clear(r.spread.shares)
	for route := range r.pending.Routes() {
		route.spreadTo = home
	}
}

func (r *Router) runWork() time.Duration { return r.cfg.Retry / runsPerRetry }

// chargeLoad adds an update's work to the client's load, and reports whether the client is heavy.
func (r *Router) chargeLoad(work time.Duration, now time.Time) bool {
	s := &r.spread
	s.total.add(work, now)
	if !s.total.heavy(now) {
		return false
	}
	if now.Sub(s.heavyAt) > r.cfg.Retry { // other clients may have taken the spare capacity
		for i := range s.shares {
			s.shares[i].deactivate()
		}
		if s.atHome.sustained(now) { // as after a pause: the queue at home is full already, and spreading will shorten it
			s.saturatedAt = now
		}
	}
	s.heavyAt = now
	return true
}

// chooseSpread returns the index of the replica for an update that would otherwise measure the current one.
func (r *Router) chooseSpread(u Update, current int, now time.Time) int {
	s := &r.spread
	if s.shares == nil || u.Ordered { // batches go one at a time, so further replicas would not speed them up
		return current
	}
	work := r.cfg.Rates.work(u.Size)
	heavy := r.chargeLoad(work, now)
	if current != home || !r.reliesOnHome(now) || r.load.Throttled(now) {
		return current
	}
	if !heavy || work > maxSpreadWork {
		s.turn, s.runLeft = home, r.runWork()
	}
	if s.runLeft <= 0 || !r.available(s.turn, now) {
		r.beginRun(now)
	}
	s.runLeft -= work
	if s.turn == home {
		s.atHome.add(work, now)
		if now.Sub(s.atHome.lightAt) >= heavyBurst { // a single burst does not show that home serves its rate
			s.saturatedAt = now
		}
	} else {
		to := &s.shares[s.turn]
		to.pending += work
		to.pacedAt = now.Add(max(to.pacedAt.Sub(now), 0) + 2*work)
		u.state, u.attempt.Replica, u.spreadTo = unmeasured, s.turn, uint8(s.turn)
		u.retryAt = now.Add(r.cfg.Retry) // an overload must not give a faulty replica more time
	}
	return s.turn
}

// saturatesHome reports whether the usual latency includes a queue that the client alone has built at home. Any idle
// replica would then win a trial, but would be as slow with the whole load. A slow home can look the same, so this
// applies only while the client is heavy, and can spread by the end of a rest for one strike.
func (r *Router) saturatesHome(now time.Time) bool {
	s, rest := &r.spread, restRetries*r.cfg.Retry
	if now.Sub(s.saturatedAt) >= rest || now.Sub(s.heavyAt) > r.cfg.Retry {
		return false
	}
	return slices.ContainsFunc(s.shares[home+1:], func(other share) bool { return other.restUntil.Sub(now) <= 2*rest })
}

func (r *Router) available(i int, now time.Time) bool {
	return r.ready(i) && !now.Before(r.spread.shares[i].restUntil)
}

// beginRun passes the turn to the next replica that is within its limits. Home has none, and never misses a turn.
func (r *Router) beginRun(now time.Time) {
	r.spread.runLeft = r.runWork()
	for i := r.spread.turn + 1; i < len(r.spread.shares); i++ {
		s := &r.spread.shares[i]
		if !r.available(i, now) || s.pacedAt.Sub(now) > 2*growthRuns*r.runWork() {
			continue
		}
		if s.limit == 0 {
			s.limit = r.runWork()
		}
		if s.pending < s.limit {
			r.spread.turn = i
			return
		}
		s.round.limited = true
	}
	r.spread.turn = home
}

// finishSpread counts an update that has ended for home, or for the replica to which it was spread.
func (r *Router) finishSpread(u Update, ending Ending, now time.Time) {
	if r.spread.shares == nil {
		return
	}
	homeShare, took := &r.spread.shares[home], now.Sub(u.Began)
	switch {
	case u.spreadTo == home:
		if ending == Executed && u.state != unmeasured && u.attempt.Replica == home {
			homeShare.record(r.cfg.Rates.work(u.Size), took, growthRuns*r.runWork())
			if took >= r.spread.peak || now.Sub(r.spread.peakAt) > r.cfg.Retry {
				r.spread.peak, r.spread.peakAt = took, now
			}
		}
	case ending == Executed:
		s := r.release(u)
		switch outlier := r.isOutlier(took, now); {
		case outlier && took >= r.cfg.Retry*3/4: // as in withdraw
			r.rest(s, maxStrikes, now)
		case outlier && s.limit > 0:
			r.rest(s, 1, now)
		}
		roundEnded := s.limit > 0 && s.record(r.cfg.Rates.work(u.Size), took, s.limit)
		if roundEnded {
			r.adjustLimit(s, now)
		}
	case took > homeShare.latency: // a faulty replica must not keep callers that give up before the retry
		r.withdraw(u, now)
	default:
		r.release(u)
	}
}

// isOutlier reports whether a spread update was slow while home's updates were not, which excludes a pause. The mean of
// a round would hide it, and a faulty replica could then hold a few updates in every round.
func (r *Router) isOutlier(took time.Duration, now time.Time) bool {
	slow, similar := took > min(2*r.spread.shares[home].latency, r.cfg.Retry/2), took*4/5
	return slow && r.spread.peak < similar && !r.homeHoldsSince(now.Add(-similar))
}

// record adds an executed update to the round, and reports whether that has reached its length, and so has a mean.
func (s *share) record(work, took, length time.Duration) bool {
	s.round.work += work
	s.round.latencies += took
	s.round.count++
	if s.round.work < length {
		return false
	}
	s.latency = s.round.latencies / time.Duration(s.round.count)
	s.round = round{limited: s.round.limited}
	return true
}

// adjustLimit ends a round. A replica keeps its share only while it is as fast as home, and within 5/4 of the fastest
// replica. A longer queue would take from the shares of its own clients.
func (r *Router) adjustLimit(s *share, now time.Time) {
	atHome, fastest := r.spread.shares[home].latency, s.latency
	for i, other := range r.spread.shares {
		loaded := i == home || other.limit >= growthRuns*r.runWork() // a few updates can take the fast path
		if loaded && other.latency > 0 {
			fastest = min(fastest, other.latency)
		}
	}
	slower, least := atHome > 0 && s.latency > atHome, r.runWork()/2
	// Such a latency means an overload or an attack, in which the replica's own clients need all of its rate.
	congested := s.latency > r.cfg.Retry/2
	singleRun := s.limit > least && s.limit <= r.runWork()
	switch {
	case congested && singleRun: // one request can be that slow behind a burst at home, so the next round decides
		s.limit, congested = least, false
	case 4*s.latency > 5*fastest:
		s.limit /= 2
	case slower:
		s.limit -= s.limit / 8
	case 8*s.latency <= 7*atHome && s.round.limited:
		s.limit += min(s.limit, growthRuns*r.runWork())
	}
	s.round.limited = false
	switch {
	case !congested && (s.limit >= least || !slower):
		s.limit = max(s.limit, least)
	case slower && 4*s.latency > 5*atHome:
		r.rest(s, 1, now)
	default:
		r.rest(s, 0, now)
	}
}

// release makes a spread update an ordinary one, and returns the share to which it belonged.
func (r *Router) release(u Update) *share {
	s := &r.spread.shares[u.spreadTo]
	s.pending -= r.cfg.Rates.work(u.Size)
	u.spreadTo = home
	return s
}

// withdraw releases a spread update that its replica has refused, lost or held for too long. A replica that has held it
// for most of the retry interval gets the longest rest, unless the cluster has paused.
func (r *Router) withdraw(u Update, now time.Time) {
	s := r.release(u)
	held := now.Sub(u.Began) >= r.cfg.Retry*3/4
	switch {
	case held && !r.homeHoldsSince(u.Began.Add(r.cfg.Retry/4)):
		r.rest(s, maxStrikes, now)
	case s.limit > 0: // the other updates of a resting replica add no strikes
		r.rest(s, 1, now)
	}
}

// recall withdraws a spread update that needs another replica. Its retries start at home, because the next replica may
// be faulty.
func (r *Router) recall(u Update, now time.Time) {
	if u.spreadTo == home {
		return
	}
	r.withdraw(u, now)
	u.last = r.cfg.Links[len(r.cfg.Links)-1].ID()
}

// homeHoldsSince reports whether an update for which the router chose home has been pending since t.
func (r *Router) homeHoldsSince(t time.Time) bool {
	for route := range r.pending.Routes() {
		chosen := route.Via == 0 && route.everAsked != 0 && route.attempt.Replica == home
		if chosen && route.attempt.Began <= r.elapsed(t) {
			return true
		}
	}
	return false
}

// rest stops the use of a replica. Strikes count until the longest rest has passed once more.
func (r *Router) rest(s *share, strikes int, now time.Time) {
	length := restRetries * r.cfg.Retry
	if strikes > 0 {
		if reached(s.forgetAt, now) {
			s.strikes = 0
		}
		s.strikes = min(s.strikes+strikes, maxStrikes)
		s.forgetAt = now.Add(length<<s.strikes + length<<maxStrikes)
		length <<= s.strikes
	}
	s.deactivate()
	s.restUntil = now.Add(length)
}
