package bridge

import "time"

// A partition also separates the applications. Afterwards, Spire's master catches up, but waits forever for signature
// shares that it has missed, and answers no client. Only a state transfer ends that. A transfer discards the local
// state, so the bridge first probes that enough other applications have it.

const (
	// partitionTime is how long a replica must lack a quorum before its application is refreshed.
	partitionTime = time.Second
	// probeInterval is the time between probes. Before the first, it lets the applications' own network recover.
	probeInterval = requestInterval + 5*time.Second
)

// refresh tracks the transfer that is due after a partition.
type refresh struct {
	cutSince  time.Time // zero while a quorum is connected
	due       time.Time // of the next probe; zero if none is needed
	nonce     uint64    // of the ordered probe, unless it was abandoned
	confirmed set
}

// watchLinks requests a probe if one is due. connected counts this replica too.
func (b *Bridge) watchLinks(connected int) {
	r, now := &b.refresh, time.Now()
	switch {
	case connected >= b.Group.Quorum() || !b.forwarding():
		r.cutSince = time.Time{}
		if !r.due.IsZero() && now.After(r.due) && b.forwarding() && b.request.Kind == 0 {
			b.request, r.due = note{Kind: probe, Nonce: nonce()}, now.Add(probeInterval)
		}
	case r.cutSince.IsZero():
		r.cutSince = now
	case now.Sub(r.cutSince) >= partitionTime:
		r.due = now.Add(probeInterval)
	}
}

// followProbe discards the state when a quorum of others has confirmed the probe. Then f+k+1 correct applications
// have it, and the rest are too few for a system reset. Another replica's probe or need cancels the probe, so two
// replicas never rely on each other.
func (b *Bridge) followProbe(n note, origin int, current bool) {
	switch r := &b.refresh; {
	case n.Kind == probe && current:
		r.nonce, r.confirmed = n.Nonce, 0
	case n.Kind == probe || n.Kind == need:
		r.nonce = 0
	case n.Kind == confirm && int(n.Value) == b.Self && n.Nonce == r.nonce &&
		r.confirmed.add(origin) >= b.Group.Quorum():
		b.Log.Info("refreshing the application's state after a partition")
		*r = refresh{}
		b.discard()
	}
}
