package host

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// Every due checkpoint, or a later one, must become stable. That needs ordering, applications, snapshots, disks and
// equal states at a quorum, so the age of the oldest unstable checkpoint reveals a fault in any of them.

const (
	// overdueAfter and stalledAfter are the limits on that age, within an epoch and for its last checkpoint.
	overdueAfter = time.Minute
	stalledAfter = 15 * time.Second
	// writeTimes is how many times the replica's own time for a checkpoint is added to those limits.
	writeTimes = 4
	// LongestRetry limits the time between two attempts to replace an overdue checkpoint.
	LongestRetry = 10 * time.Minute
	// mostUnstable is how many unstable checkpoints are remembered: the oldest ones, and the newest.
	mostUnstable = 8
)

// unstable is the checkpoints that the replica has begun or voted for, and that are beyond the stable one.
type unstable struct {
	list    []dueCheckpoint // by ascending ordinal
	writing bool            // the last of them
	took    time.Duration   // from the time that a checkpoint was due until it was written
}

type dueCheckpoint struct {
	ordinal uint64
	at      clock.Instant
}

// add records a checkpoint, unless it or a later one is known.
func (u *unstable) add(now clock.Instant, ordinal uint64, writing bool) {
	if n := len(u.list); n > 0 && u.list[n-1].ordinal >= ordinal {
		return
	}
	u.took, u.writing = u.writeTime(now), writing
	u.list = append(u.list[:min(len(u.list), mostUnstable-1)], dueCheckpoint{ordinal, now})
}

// ended records that a checkpoint is written, or has failed.
func (u *unstable) ended(now clock.Instant, ordinal uint64) {
	if n := len(u.list); u.writing && u.list[n-1].ordinal == ordinal {
		u.took, u.writing = max(u.took/2, now.Sub(u.list[n-1].at)), false
	}
}

// settle forgets the checkpoints up to a stable one.
func (u *unstable) settle(now clock.Instant, stable uint64) {
	u.took = u.writeTime(now)
	u.list = slices.DeleteFunc(u.list, func(c dueCheckpoint) bool { return c.ordinal <= stable })
	u.writing = u.writing && len(u.list) > 0
}

// writeTime estimates how long the replica needs for a checkpoint.
func (u *unstable) writeTime(now clock.Instant) time.Duration {
	if u.writing {
		return max(u.took, now.Sub(u.list[len(u.list)-1].at))
	}
	return u.took
}

// CheckpointProgress says whether checkpoints become stable.
type CheckpointProgress struct {
	Tally               // of the unstable checkpoint that says most; Ordinal is 0 if there is none
	Age   time.Duration // of the oldest unstable checkpoint

	// Retry says that the replica should request another checkpoint, because a quorum may have skipped the last one.
	Retry bool
	// Overdue says that a later checkpoint has not become stable either.
	Overdue bool
	// Stalled says that the epoch cannot end, because its last checkpoint does not become stable.
	Stalled bool
}

// CheckpointProgress should be called about once a second.
func (h *Host) CheckpointProgress(now clock.Instant) (p CheckpointProgress) {
	u, votes := &h.unstable, h.votes()
	for _, ordinal := range votes.OwnVotes() { // from before a restart, or for a fetched checkpoint
		u.add(now, ordinal, false)
	}
	ending := h.end.Cut != 0 && !h.end.agreed()
	if ending {
		u.add(now, h.end.Cut, h.end.making)
	}
	if s := h.end.stable; s != nil {
		u.settle(now, s.Ordinal)
	}
	if len(u.list) == 0 || h.end.Agreed {
		return p
	}
	first, last, grace := u.list[0], u.list[len(u.list)-1], writeTimes*u.writeTime(now)
	p.Age, p.Tally = now.Sub(first.at), votes.Tally(last.ordinal)
	if ending {
		p.Stalled = p.NoQuorum || now.Sub(last.at) > stalledAfter+grace
		return p
	}
	for _, ordinal := range slices.Backward(votes.OwnVotes()) { // votes for the newest may be in flight
		if t := votes.Tally(ordinal); t.Missing.Len() < p.Missing.Len() && (t.Dissent || !p.Dissent) {
			p.Tally = t
		}
	}
	limit := overdueAfter + grace
	p.Retry = h.end.Decided == 0 && now.Sub(last.at) > max(limit, min(last.at.Sub(first.at), LongestRetry))
	p.Overdue = p.Age > limit && len(u.list) > 1 && now.Sub(u.list[1].at) > limit/2
	return p
}
