package monitor

import (
	"cmp"
	"slices"

	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/trace"
)

// recentEvents is how many of the last events go into the dump of a crash.
const recentEvents = 128

// dropKey is a peer, 0 if none is to blame, and why the core ignored a message of it. Reasons are a fixed set of
// constants.
type dropKey struct {
	peer   group.ID
	reason trace.Reason
}

// logWarnings logs what the host has found out about the log.
func (m *Monitor) logWarnings(out *host.Output) {
	for by := range out.OverQuota.All() {
		m.opts.Log.Warn("the write-ahead log is half full and a peer has exceeded its share; dropping its messages "+
			"until the log is truncated. If no other peer exceeds its share, this peer is faulty", "replica", by.String())
	}
	if out.Full {
		m.opts.Log.Warn("the write-ahead log has reached 80% of storage.max_bytes, and this replica stops when it is " +
			"full; raise the limit if the disk has space")
	}
	if out.ImageSkipped {
		m.opts.Log.Warn("skipped a snapshot of protocol state because the write-ahead log is nearly full: application " +
			"checkpoints are missing, or too slow for the rate at which the log grows")
	}
	if out.ImageFailed != nil {
		m.opts.Log.Error("cannot take a snapshot of protocol state, so the write-ahead log is not truncated; please report "+
			"this bug", "error", out.ImageFailed)
	}
}

// Event records an event of the core.
func (m *Monitor) Event(now clock.Instant, e *trace.Event) {
	m.events[m.eventAt%recentEvents] = *e
	m.eventAt++
	switch e.Kind {
	case trace.Dropped:
		m.Dropped(e.Peer, e.Reason)
	case trace.OutOfHistory:
		m.logLostPeer(e)
	case trace.Installed:
		m.installed.Add(1)
	case trace.Abstains:
		m.opts.Log.Info("this replica did not shut down cleanly and may have lost its last votes; it resumes voting "+
			"automatically after an ordinal, or in the next view", "view", e.View, "ordinal", e.Ordinal)
	}
	if m.opts.Observe != nil {
		m.opts.Observe(now, *e)
	}
}

// Dropped counts a message of a peer that is not looked at.
func (m *Monitor) Dropped(peer group.ID, why trace.Reason) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.drops[dropKey{peer, why}]++
}

// logLostPeer tells people, once, that a replica can no longer be helped by this one.
func (m *Monitor) logLostPeer(e *trace.Event) {
	if m.lost.Has(e.Peer) {
		return
	}
	m.lost = m.lost.With(e.Peer)
	m.opts.Log.Warn("a peer is so far behind that this replica no longer holds the ordinals it needs; "+
		"limits.history sets how many are kept", "replica", e.Peer.String(), "needs_ordinal", e.Ordinal)
}

// RecentEvents is the last events, the oldest first, for people.
func (m *Monitor) RecentEvents() []string {
	var lines []string
	for i := max(0, m.eventAt-recentEvents); i < m.eventAt; i++ {
		lines = append(lines, m.events[i%recentEvents].String())
	}
	return lines
}

// ignored is what the core dropped, by peer and reason.
func (m *Monitor) ignored() []Drop {
	m.mu.Lock()
	list := make([]Drop, 0, len(m.drops))
	for key, count := range m.drops {
		list = append(list, Drop{int(key.peer), string(key.reason), count})
	}
	m.mu.Unlock()
	slices.SortFunc(list, func(a, b Drop) int {
		return cmp.Or(cmp.Compare(a.Peer, b.Peer), cmp.Compare(a.Reason, b.Reason))
	})
	return list
}
