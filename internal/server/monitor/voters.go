package monitor

import (
	"sync/atomic"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sys/choice"
)

const (
	// voteWait is how long a peer counts as voting without a sign of it. An idle replica pings every two seconds.
	voteWait = 10 * time.Second
	// isolationWait is how long a peer's report of too few links counts, unless the peer repeats or retracts it.
	isolationWait = 20 * time.Second
)

// voters finds the peers that would vote on an update now. A link does not show that: a replica also connects while it
// replays its log or waits for a new key. But a replica answers a ping only while it takes part in the same view and
// its log keeps up, and pings continue in an idle cluster.
//
// Only a peer's own messages affect whether it counts, so Byzantine replicas can remove only themselves.
type voters struct {
	set     atomic.Uint64 // a group.Set
	peers   [group.MaxReplicas]voter
	present group.Set // peers that have sent a message within half of the wait
	needed  uint64    // the ordinal that a peer must have executed to accept the next proposal
	reading bool      // the node has taken messages since the last sample
}

// voter is the state of one peer. Ages count samples, so a pause of this process adds at most one second.
type voter struct {
	messageAge, voteAge time.Duration
	executed            uint64       // by its last STATUS
	isolatedFor         atomic.Int64 // nanoseconds that remain of isolationWait; other goroutines set it
}

func (v *voters) load() group.Set { return group.Set(v.set.Load()) }

// heard notes a message that its signer has delivered.
func (v *voters) heard(env *wire.Envelope, self group.ID) {
	p := &v.peers[env.Sender.Index()]
	votes := !v.present.Has(env.Sender) // it has just started or reconnected, and the next ping is not due yet
	v.present, p.messageAge = v.present.With(env.Sender), 0
	switch m := env.Msg.(type) {
	case *wire.Status:
		p.executed = m.Executed
	case *wire.Pong:
		votes = votes || m.Dest == self && p.executed >= v.needed && p.isolatedFor.Load() <= 0
	case *wire.Commit: // under load, the last STATUS may be older than the window
		votes = true
	}
	if !votes {
		return
	}
	p.voteAge = 0
	if set := v.load(); !set.Has(env.Sender) {
		v.set.Store(uint64(set.With(env.Sender)))
	}
}

// sample is called once a second. It does not blame peers for a second in which a congested node took no messages.
func (v *voters) sample(needed uint64, roundTrip time.Duration) {
	if !v.reading {
		return
	}
	v.reading, v.needed = false, needed
	set, wait := v.load(), choice.Stretch(voteWait, roundTrip)
	for id := range set.Union(v.present).All() {
		p := &v.peers[id.Index()]
		p.messageAge += time.Second
		p.voteAge += time.Second
		p.isolatedFor.Add(-int64(time.Second))
		if p.messageAge >= wait/2 {
			v.present = v.present.Without(id)
		}
		if p.voteAge >= wait {
			set = set.Without(id)
		}
	}
	v.set.Store(uint64(set))
}

// SetIsolated records whether a peer has reported too few links for a quorum. Such a peer answers pings, but commits
// nothing. Any goroutine may call it.
func (m *Monitor) SetIsolated(peer group.ID, isolated bool) {
	var wait time.Duration
	if isolated {
		wait = isolationWait
	}
	m.voters.peers[peer.Index()].isolatedFor.Store(int64(wait))
}

// Voters returns the peers that would vote on an update now. Any goroutine may call it.
func (m *Monitor) Voters() group.Set { return m.voters.load() }
