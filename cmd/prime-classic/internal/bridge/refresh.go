package bridge

import (
	"log/slog"
	"time"
)

// A master that has missed signature shares answers no client until its next state transfer. No daemon can see that,
// so all masters get a transfer in turn. A lost transfer leaves an application without state, so its bridge first
// probes that enough others have it. See docs/adr/0098-c-applications-recover.md.

const (
	// Each replica has one turn per round. A refresh takes two requests, and a round leaves a third for restarts.
	minTurn  = 5 * time.Second
	minRound = 3 * requestInterval
	// refreshTime is how long the confirmations of a probe may be used.
	refreshTime = 10 * time.Second

	// The minimum number of turns between refreshes that carry a risk.
	degradedSpacing   = 12 // only 2f+k others have confirmed
	unobservedSpacing = 48 // the application's state may not arrive, and the bridge would not notice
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
		if id != b.Self && !confirmed && r.requests > 0 && time.Since(r.last) < 2*backoff(r.requests) {
			return id
		}
	}
	return 0
}

// takeTurn requests a probe once in each of this replica's turns. Overlapping turns are safe; see Bridge.owe.
func (b *Bridge) takeTurn() {
	b.expireRefresh()
	n := int64(b.Group.N())
	turn := time.Now().UnixNano() / max(int64(minTurn), int64(minRound)/n)
	if n == 1 || turn%n != int64(b.Self-1) || turn == b.turn || !b.forwarding() || !b.out.transferred() ||
		b.request.Kind != 0 {
		return
	}
	// A step of 1 modulo n reaches every replica.
	spaced := func(turns int64) bool { return turn%((turns+n-1)/n*n+1) == 0 }
	needed := b.Group.Quorum()
	switch {
	case !b.hasState(), b.out.observed() && (b.out.postponed || spaced(degradedSpacing)),
		b.out.usesTransfers() && spaced(unobservedSpacing):
		needed-- // with this replica, they are a quorum
	case !b.out.observed():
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
	if id := b.recoveringPeer(); id != 0 && b.refresh.needed < b.Group.Quorum() {
		b.limited.Warn("skipped a refresh: a peer's application waits for its state; "+
			"repair the applications' network, or stop that peer", slog.Int("peer", id))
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
	if r.probe.count < b.Group.Quorum() && b.hasState() && b.recoveringPeer() != 0 {
		b.out.postponed = true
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
