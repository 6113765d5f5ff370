package prime

import (
	"context"
	"fmt"
	"iter"

	"github.com/primebft/prime/internal/server/events"
)

// EventKind says what an [Event] reports. Later releases may add kinds; ignore those that you do not know.
type EventKind string

// The kinds of events.
const (
	// EventEpoch reports the epoch in which the replica runs, and in Replica its own ID there. A reconfiguration can
	// renumber replicas, so this event cancels earlier EventFaulty events. Those that still apply are repeated.
	EventEpoch EventKind = "epoch"
	// EventLeader reports the leader of View in Replica. Replica is 0 during a view change and while the replica
	// restores its state. It is no lock: in different views, two replicas can consider themselves the leader.
	EventLeader EventKind = "leader"
	// EventQuorum reports that the replica has a quorum of voting replicas, including itself.
	EventQuorum EventKind = "quorum"
	// EventQuorumLost reports that too few replicas are connected and voting. It can come seconds late, because a
	// crashed peer counts until its link times out. Reconnecting within 2 s of a reconfiguration does not count.
	EventQuorumLost EventKind = "quorum-lost"
	// EventBehind reports that the application's state is known to be stale: the replica is replaying its write-ahead
	// log or fetching missed ordinals or a checkpoint, or the application lags by more than Status.Ages.BehindOrdinals.
	EventBehind EventKind = "behind"
	// EventCaughtUp reports that the replica is not behind, as far as it knows. It does not replace [Replica.Barrier].
	EventCaughtUp EventKind = "caught-up"
	// EventFaulty reports that Replica, which may be this one, is proven faulty by messages that it has signed.
	EventFaulty EventKind = "faulty"
	// EventMissed reports that events were dropped because the reader was slow. The current state follows.
	EventMissed EventKind = "missed"

	// EventReady reports that the replica is ready, as /readyz defines it. This kind and the next three replace each
	// other. Status.Health has the reasons.
	EventReady EventKind = "ready"
	// EventNotReady reports that the replica is not ready because it is starting, catching up or busy.
	EventNotReady EventKind = "not-ready"
	// EventStalled reports that the replica is not ready because it has no quorum, or the cluster executes nothing.
	EventStalled EventKind = "stalled"
	// EventUnhealthy reports that the replica is not ready because of a local fault, such as a hung disk or application.
	EventUnhealthy EventKind = "unhealthy"
)

// Event is a change in the state of a replica; see [Replica.Events].
type Event struct {
	Kind    EventKind
	Epoch   uint32 // the replica's epoch at the time
	View    uint64 // the replica's view at the time
	Replica int    // the subject of EventEpoch, EventLeader and EventFaulty; otherwise 0
}

// String formats the event for a log, for example as "leader r2 (epoch 1, view 2)".
func (e Event) String() string {
	subject := ""
	if e.Replica != 0 {
		subject = fmt.Sprint(" r", e.Replica)
	} else if e.Kind == EventLeader {
		subject = " none"
	}
	return fmt.Sprintf("%s%s (epoch %d, view %d)", e.Kind, subject, e.Epoch, e.View)
}

// Events yields changes in the replica's state, across epochs, until ctx ends or the replica stops; see [Replica.Err].
// Any number of goroutines may each run their own loop.
//
// Each loop starts with the current state: EventEpoch, EventLeader, EventQuorum or EventQuorumLost, EventCaughtUp or
// EventBehind, one EventFaulty for each faulty replica, and EventReady or one of its alternatives. The state is
// sampled every 20 ms, so a view or a loss of quorum that is shorter may not appear.
//
// A slow reader never delays the replica or other readers. If more than 256 events wait for it, they are replaced by
// EventMissed and the current state.
//
// Events are local observations, and differ between replicas. They must not influence the application's state.
func (r *Replica) Events(ctx context.Context) iter.Seq[Event] {
	return func(yield func(Event) bool) {
		r.running.Events().Read(ctx, func(e events.Event) bool {
			return yield(Event{EventKind(e.Kind), e.Epoch, e.View, e.Replica})
		})
	}
}
