package host

import (
	"math/bits"
	"time"

	"github.com/primebft/prime/internal/core/checkpoint"
	"github.com/primebft/prime/internal/proto/clock"
)

// checkpointScheduler decides which of the checkpoints that are due are made.
//
// A checkpoint is of use once others have made the same one, and replicas need different times for it: an application
// or a disk may be so slow that the next one, or the next ten, become due meanwhile. So all replicas prefer the same
// ones, without a word to each other. The rank of a checkpoint is how high a power of two its ordinal passed since the
// one that was due before it. One that is being made is given up for one of a higher rank, and no other. After one of
// rank r no higher one is due for almost 2^(r-1) ordinals; so whatever time the replicas of a quorum need, from some
// rank on all of them make every one.
//
// A replica keeps only its newest few checkpoints, and its peers only those votes. A fast replica must not displace the
// one that slow replicas are still writing. So while its votes go unanswered it acts like a slow one: a checkpoint
// excludes lower ranks for a part of the time that has passed since the first unanswered one.
type checkpointScheduler struct {
	longest time.Duration // limit of that exclusion; 0: none
	urgent  bool          // a peer cannot catch up without a new checkpoint; see gap.go

	last   uint64        // the last ordinal at which one was scheduled
	making uint64        // ordinal of the one that is being made; 0: none is
	rank   int           // of the last one that was begun
	until  clock.Instant // it excludes lower ranks until then, even if it is finished
	quiet  uint64        // ordinal of the last one that gets no vote; it may be made although it was given up
	voted  uint64        // ordinal of the newest one that this replica has voted for

	answered   uint64        // ordinal of the newest one that enough peers have voted for
	unanswered int           // votes of this replica since then
	since      clock.Instant // when the first of these was begun
}

const (
	// scheduledRank is added to the rank of a scheduled checkpoint, so that it outranks all unscheduled ones.
	scheduledRank = 64
	// shortestExclusion applies to unscheduled checkpoints and limits their rate, also if they fail.
	shortestExclusion = 500 * time.Millisecond
	// urgentExclusion is the longest exclusion while a peer waits for a checkpoint.
	urgentExclusion = 30 * time.Second
)

// due decides whether the checkpoint that is scheduled after an ordinal is made, and names the one that is given up for
// it, 0 for none.
func (c *checkpointScheduler) due(now clock.Instant, ordinal uint64) (make bool, abandoned uint64) {
	rank := scheduledRank + bits.Len64(c.last^ordinal)
	c.last = ordinal
	return c.begin(now, ordinal, rank, 0)
}

// unscheduled is due for any other ordinal. It may be called repeatedly for the same one.
func (c *checkpointScheduler) unscheduled(now clock.Instant, ordinal uint64) (make bool, abandoned uint64) {
	if ordinal <= c.voted || c.making != 0 && c.making == c.quiet { // the log may be waiting for a quiet one
		return false, 0
	}
	if make, abandoned = c.begin(now, ordinal, bits.TrailingZeros64(ordinal), shortestExclusion); make {
		c.quiet = 0
	}
	return make, abandoned
}

// begin begins a checkpoint unless the previous one excludes its rank.
func (c *checkpointScheduler) begin(now clock.Instant, ordinal uint64, rank int, least time.Duration) (bool, uint64) {
	if rank <= c.rank && (c.making != 0 && c.making != c.quiet || now < c.until) {
		return false, 0
	}
	if c.unanswered == 0 {
		c.since = now
	}
	abandoned := c.making
	c.making, c.rank, c.until = ordinal, rank, now.Add(max(least, c.exclusion(now)))
	return true, abandoned
}

// exclusion returns how long a checkpoint that begins now excludes lower ranks. It grows slowly unless a peer
// waits, because the votes may also be missing because checkpoints have failed.
func (c *checkpointScheduler) exclusion(now clock.Instant) time.Duration {
	switch waited := now.Sub(c.since); {
	case c.unanswered < checkpoint.Kept:
		return 0
	case c.urgent:
		return min(waited/2, urgentExclusion)
	case c.longest > 0:
		return min(waited/16, c.longest)
	default:
		return waited / 16
	}
}

// setUrgent changes the mode. Votes that went unanswered before a peer returned must not delay that peer.
func (c *checkpointScheduler) setUrgent(is bool) {
	if c.urgent = is; is {
		c.unanswered, c.until = 0, 0
	}
}

// only has the checkpoint of an ordinal made whatever else is, and names the one that is given up for it, 0 for none.
func (c *checkpointScheduler) only(ordinal uint64) (abandoned uint64) {
	if abandoned = c.making; abandoned == ordinal {
		abandoned = 0
	}
	if c.quiet == ordinal {
		c.quiet = 0
	}
	c.last, c.making, c.rank = ordinal, ordinal, 2*scheduledRank
	return abandoned
}

// jump continues after an installed checkpoint, and names the one that is given up for it, 0 for none.
func (c *checkpointScheduler) jump(ordinal uint64) (abandoned uint64) {
	abandoned, c.last, c.voted, c.making = c.making, ordinal, ordinal, 0
	return abandoned
}

// made says that one has been made, and reports whether it was a quiet one.
func (c *checkpointScheduler) made(ordinal uint64) (quiet bool) {
	if c.making == ordinal {
		c.making = 0
	}
	if ordinal == c.quiet {
		return true
	}
	if c.voted = max(c.voted, ordinal); ordinal > c.answered {
		c.unanswered++
	}
	return false
}

// failed says that one will not be made.
func (c *checkpointScheduler) failed(now clock.Instant, ordinal uint64) {
	if c.making == ordinal {
		c.making, c.until = 0, min(c.until, now.Add(shortestExclusion))
	}
}

// answer says that no more votes can be expected for a checkpoint. While a peer waits, that checkpoint is evidently of
// no use to it, and a Byzantine replica may have completed it late to keep fast replicas from slowing down.
func (c *checkpointScheduler) answer(ordinal uint64) {
	if ordinal > c.answered && !c.urgent {
		c.answered, c.unanswered, c.until = ordinal, 0, 0
	}
}
