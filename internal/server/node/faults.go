package node

import (
	"log/slog"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/egress"
	"github.com/primebft/prime/transport"
)

// faultWatch reports replicas that are proven faulty, and detects that the peers exclude this one. The loop owns it.
type faultWatch struct {
	self   group.ID
	log    *slog.Logger
	net    transport.Transport
	egress *egress.Egress
	intake *intake

	faulty    [group.MaxReplicas]*provenFault
	sent      uint64 // requests that this replica had sent when idleTicks began
	idleTicks int    // for which the core has been unable to send its waiting updates
}

// provenFault is the evidence against one replica.
type provenFault struct {
	evidence *wire.Evidence // nil if the fault is known only from a snapshot of protocol state
	sendAt   clock.Instant
	backoff  time.Duration
}

// recordEvidence logs the first proof against each replica.
func (w *faultWatch) recordEvidence(all []wire.Evidence) {
	for _, e := range all {
		id := e.First.Sender
		if w.faulty[id.Index()] != nil {
			continue
		}
		if w.faulty[id.Index()] = (&provenFault{evidence: &e}); id == w.self {
			w.excludeSelf(describeEvidence(&e))
		} else {
			w.log.Error("a replica is proven faulty: "+describeEvidence(&e)+"; treat it as compromised",
				"replica", id.String(), "first", e.First.Digest.String(), "second", e.Second.Digest.String())
		}
	}
}

// recordBlacklist adds the faulty replicas whose evidence precedes the replayed log.
func (w *faultWatch) recordBlacklist(blacklist group.Set) {
	for id := range blacklist.All() {
		if w.faulty[id.Index()] != nil {
			continue
		}
		if w.faulty[id.Index()] = new(provenFault); id == w.self {
			w.excludeSelf("it signed two conflicting messages")
		}
	}
}

func (w *faultWatch) excludeSelf(fault string) {
	w.intake.exclude("it is proven faulty: " + fault + ". This happens when a data directory is restored from a backup " +
		"or used on two machines, or when a key is stolen. Stop the replica, run prime recover in its data directory, and " +
		"restart it: it rejoins with a new key. If replica.key may have been exposed, replace the replica with prime " +
		"change --replace-replica")
}

func describeEvidence(e *wire.Evidence) string {
	switch e.First.Kind {
	case wire.KindPart:
		return "it signed a RECON with an invalid erasure-coded fragment"
	case wire.KindPreorderRequest:
		return "it signed two requests with the same sequence number"
	case wire.KindSummary:
		return "it signed two conflicting PO-SUMMARYs"
	case wire.KindPrePrepare:
		return "it signed two proposals for the same ordinal and view"
	}
	return "it signed two " + e.First.Kind.String() + " messages that conflict within one view"
}

// sendEvidence sends each faulty replica the proof against it, so that it can tell its users. It repeats that with
// exponential backoff, because the replica may be replaying its log, or be restored from a backup again.
func (w *faultWatch) sendEvidence(now clock.Instant) {
	for i, f := range w.faulty {
		id := group.FromIndex(i)
		switch {
		case f == nil || f.evidence == nil || id == w.self:
		case f.evidence.First.Kind == wire.KindReport: // too large
		case !slices.ContainsFunc(w.net.Peers(), func(p transport.Peer) bool { return p.ID == int(id) && p.Connected }):
			f.sendAt, f.backoff = now, time.Second
		case now >= f.sendAt:
			w.egress.Send([]effect.Send{{To: group.SetOf(id), Class: wire.Bounded, Msg: f.evidence}})
			f.backoff = min(max(2*f.backoff, time.Second), time.Minute)
			f.sendAt = now.Add(f.backoff)
		}
	}
}

// rolledBack is the reason for the exclusion that detectRollback finds.
const rolledBack = "it has no record of requests that it sent, so it cannot send more: its data directory was " +
	"restored from a backup, or is an old copy. Stop the replica before it is proven faulty, and restart it with its " +
	"newest data directory if that still exists; otherwise run prime recover in its data directory and restart it: it " +
	"rejoins with a new key"

// detectRollback detects a loss of state that the start did not: updates wait, and the core cannot send them because it
// has executed requests of its own that it has no record of. The loop calls this on each tick; pause is the configured
// time between two requests.
func (w *faultWatch) detectRollback(c rules.Core, hasOwnMessages bool, pause time.Duration) {
	if updates, _ := c.Pending(); updates == 0 || w.intake.exclusion() != "" {
		w.sent, w.idleTicks = 0, 0
		return
	}
	sent, executed := ownRequests(c, w.self)
	blocked := sent < executed
	if _, current := c.(requestCounter); !current {
		// A frozen core does not report what it has sent. It has no rate limit, so it is blocked if nothing is in flight.
		blocked = sent <= executed && !hasOwnMessages
	}
	if !blocked || sent != w.sent {
		w.sent, w.idleTicks = sent, 0
		return
	}
	w.idleTicks++
	if w.idleTicks > 3+int(2*pause/time.Second) {
		w.intake.exclude(rolledBack)
	}
}
