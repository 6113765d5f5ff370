package bridge

import "time"

// A master that has missed signature shares answers no client until its next state transfer. No daemon can see that,
// so all masters get a transfer in turn. A lost transfer leaves an application without state, so its bridge first
// probes that enough others have it. See docs/spec/classic.md.

const (
	// Each replica has one turn per round. A refresh takes two requests, and a round leaves a third for restarts.
	minTurn  = 5 * time.Second
	minRound = 3 * requestInterval
	// refreshTime is how long the confirmations of a probe may be used.
	refreshTime = 10 * time.Second

	// degradedSpacing is the minimum number of turns between refreshes that are slow, or have only 2f+k confirmations.
	degradedSpacing = 12

	// partitionTime is how long a replica must lack a quorum for that to count as a partition.
	partitionTime = time.Second
	// partitionPause, times the replica's ID, lets the applications' own network recover after a partition.
	partitionPause = 15 * time.Second
)

// tally counts the confirmations of one of this replica's requests.
type tally struct {
	nonce     uint64 // zero until the request is ordered
	confirmed set
	count     int
}

func (t *tally) add(n note, origin int) {
	if n.Nonce == t.nonce {
		t.count = t.confirmed.add(origin)
	}
}

// refresh is an attempt to refresh the application. It is zero if there is none.
type refresh struct {
	probe    tally
	needed   int // confirmations
	deadline time.Time
}

// recovery describes the requests that a peer has made since its last confirmation, which showed that it had the state.
type recovery struct {
	requests int
	last     time.Time
}

func (r *recovery) observe(k kind) {
	if k == confirm {
		*r = recovery{}
	} else if k != hello {
		*r = recovery{r.requests + 1, time.Now()}
	}
}

// recoveringPeer returns a peer that may be waiting for a transfer, or 0. A peer that no longer retries has stopped.
func (b *Bridge) recoveringPeer() int {
	for id, r := range b.recoveries {
		confirmed := b.refresh.probe.confirmed&(1<<id) != 0 // its request is then later than the probe
		// After a slow transfer, even a peer's first attempt can have the longest timeout.
		silence := max(backoff(maxDoublings)+backoff(slowDoublings), 2*backoff(slowDoublings+r.requests-1))
		if id != b.Self && !confirmed && r.requests > 0 && time.Since(r.last) < silence {
			return id
		}
	}
	return 0
}

// partition schedules the refresh of an application that gets no periodic ones, because of NoRefresh or because it is
// unobserved. Unobserved transfers could discard every copy of the state while the applications' network is down.
type partition struct {
	since     time.Time // zero while a quorum is connected
	refreshAt time.Time // zero if no refresh is needed
}

func (p *partition) due() bool { return !p.refreshAt.IsZero() && time.Now().After(p.refreshAt) }

// watchLinks detects partitions. connected counts this replica too.
func (b *Bridge) watchLinks(connected int) {
	switch p := &b.partition; {
	case connected >= b.Group.Quorum() || !b.forwarding():
		p.since = time.Time{}
	case p.since.IsZero():
		p.since = time.Now()
	case time.Since(p.since) >= partitionTime:
		p.refreshAt = time.Now().Add(time.Duration(b.Self) * partitionPause)
	}
}

func (b *Bridge) round() time.Duration { return max(minRound, time.Duration(b.Group.N())*minTurn) }

// degradedStep is degradedSpacing, rounded up to 1 modulo n so that it reaches every replica.
func (b *Bridge) degradedStep() int64 {
	n := int64(b.Group.N())
	return (degradedSpacing+n-1)/n*n + 1
}

// refreshOverdue reports whether an observed application has missed even its degraded refresh, for any reason.
func (b *Bridge) refreshOverdue() bool {
	return !b.NoRefresh && b.Group.N() > 1 && b.hasState() && b.out.observed() && !b.transfer.done.IsZero() &&
		time.Since(b.transfer.done) > time.Duration(b.degradedStep()+2)*b.round()
}

// takeTurn requests a probe once in each of this replica's turns. Overlapping turns are safe; see Bridge.owe.
func (b *Bridge) takeTurn() {
	b.expireRefresh()
	n := int64(b.Group.N())
	turn := time.Now().UnixNano() / (int64(b.round()) / n)
	if n == 1 || turn%n != int64(b.Self-1) || turn == b.turn || !b.forwarding() || !b.out.transferred() ||
		b.request.Kind != 0 {
		return
	}
	needed := b.Group.Quorum()
	switch {
	case !b.hasState(), b.out.observed() && (b.out.blocker != 0 || turn%b.degradedStep() == 0):
		needed-- // with this replica, they are a quorum
	case b.out.usesTransfers() && b.partition.due():
	case !b.out.observed(), b.out.doublings > 0: // a slow transfer interrupts the application's service
		return
	}
	b.turn, b.refresh = turn, refresh{needed: needed, deadline: time.Now().Add(refreshTime)}
	b.requestNow(probe)
}

// expireRefresh abandons a refresh whose confirmations would be too old.
func (b *Bridge) expireRefresh() {
	if b.refresh.needed == 0 || time.Now().Before(b.refresh.deadline) {
		return
	}
	if b.request.Kind == probe || b.out != nil && b.out.holding {
		b.request = note{}
	}
	b.endRefresh()
}

func (b *Bridge) endRefresh() {
	if b.refresh = (refresh{}); b.out != nil {
		b.out.release()
		b.out.holding = false
	}
}

// confirmed counts a confirmation for this replica, and requests the transfer when the probe has enough.
func (b *Bridge) confirmed(n note, origin int, now int64) {
	b.transfer.add(n, origin)
	r := &b.refresh
	if r.probe.add(n, origin); r.needed == 0 || r.probe.count < r.needed || b.out.holding {
		return
	}
	if b.NoRefresh && !b.partition.due() && !b.waiting() {
		b.endRefresh()
		return
	}
	if peer := b.recoveringPeer(); r.probe.count < b.Group.Quorum() && b.hasState() && peer != 0 {
		b.out.blocker = peer
		return // this transfer could fail too, and f+k crashes would then leave fewer than f+1 states
	}
	if budget := b.state.Members[b.Self].Requests; !budget.take(now, requestBurst, requestInterval) {
		b.endRefresh() // the request would be refused, and the application would wait meanwhile
		return
	}
	b.Log.Debug("refreshing the application's state")
	request := ask // unlike a need, it cannot contribute to a system reset
	if b.waiting() {
		request = need // only a confirmed need ends that
	}
	if b.out.observed() {
		b.out.holding = true
		b.requestNow(request)
	} else {
		b.discard(request) // it may be waiting for a lost transfer, which only a reset ends
	}
}
