package host

import (
	"math/bits"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core/checkpoint"
	"github.com/primebft/prime/internal/proto/clock"
)

// checkpointScheduler decides which of the checkpoints that are due are made.
//
// A checkpoint is of use once a quorum has made the same one, and replicas need different times for it: an application
// or a disk may be so slow that the next one, or the next ten, become due meanwhile. So all replicas prefer the same
// ones, without a word to each other. The rank of a checkpoint is how high a power of two its ordinal passed since the
// one that was due before it. One that is being made is given up for one of a higher rank, and no other. After one of
// rank r no higher one is due for almost 2^(r-1) ordinals; so whatever time the replicas of a quorum need, from some
// rank on all of them make every one.
//
// The core, and its peers, keep the votes of each replica for the newest few. A quick replica must not push the vote
// that the slow ones will join out of that list. Nor may it wait for them, for they may have failed to make that one.
// So when a list has come and gone without a stable checkpoint, the lowest rank in it is left out from then on, until
// checkpoints become stable again, or the next one is due so late that everybody has done the last.
type checkpointScheduler struct {
	long         time.Duration // after which nobody is still making the last one
	last         uint64        // the last ordinal at which one was due
	at           clock.Instant // when that was
	making       point         // that is being made; zero: none is
	quiet        bool          // that is one that was not due, see relieve
	quietOrdinal uint64        // ordinal of the last such one: it may be made although it was given up
	steady       uint64        // ordinal of the last that has become stable
	least        int           // lower ranks are left out
	requested    uint64        // the last ordinal at which one was due with a request for it
	newest       uint64        // ordinal of the last that was made, and not quiet
	failedRanks  []int         // ranks of those that were made since one became stable, or since least was raised
}

// point is a checkpoint by its ordinal and its rank.
type point struct {
	ordinal uint64
	rank    int
}

// due decides whether the checkpoint that is due after an ordinal is made, and names the one that is given up for it, 0
// for none.
func (c *checkpointScheduler) due(now clock.Instant, ordinal uint64) (make bool, abandoned uint64) {
	p := point{ordinal, bits.Len64(c.last ^ ordinal)}
	if c.long > 0 && now.Sub(c.at) >= c.long {
		c.least = 0
	}
	if ordinal != c.requested { // requests come often, and must not keep least from being reset
		c.at = now
	} else if c.making.ordinal == 0 && c.newest <= c.steady { // no vote is pending that this one could displace
		c.last, c.at, c.making, c.quiet = ordinal, now, p, false
		return true, 0
	}
	c.last = ordinal
	if c.making.ordinal != 0 && p.rank <= c.making.rank || p.rank < c.least {
		return false, 0
	}
	c.at = now
	abandoned, c.making, c.quiet = c.making.ordinal, p, false
	return true, abandoned
}

// only has the checkpoint of an ordinal made whatever else is, and names the one that is given up for it, 0 for none.
func (c *checkpointScheduler) only(ordinal uint64) (abandoned uint64) {
	if abandoned = c.making.ordinal; abandoned == ordinal {
		abandoned = 0
	}
	c.last, c.making, c.quiet = ordinal, point{ordinal, 64}, false
	return abandoned
}

// jump goes on after an ordinal, and names the one that is given up because it is before that, 0 for none.
func (c *checkpointScheduler) jump(ordinal uint64) (abandoned uint64) {
	abandoned, c.last, c.making, c.quiet = c.making.ordinal, ordinal, point{}, false
	return abandoned
}

// made says that one has been made, and reports whether it was a quiet one.
func (c *checkpointScheduler) made(ordinal uint64) (quiet bool) {
	if c.making.ordinal != ordinal {
		return ordinal == c.quietOrdinal
	}
	if quiet = c.quiet; !quiet {
		c.newest = ordinal
		if c.failedRanks = append(c.failedRanks, c.making.rank); len(c.failedRanks) == checkpoint.Kept {
			c.least, c.failedRanks = slices.Min(c.failedRanks)+1, c.failedRanks[:0]
		}
	}
	c.making, c.quiet = point{}, false
	return quiet
}

// failed says that one will not be made.
func (c *checkpointScheduler) failed(ordinal uint64) {
	if c.making.ordinal == ordinal {
		c.making, c.quiet = point{}, false
	}
}

// stable says that one has become stable.
func (c *checkpointScheduler) stable(ordinal uint64) {
	if ordinal > c.steady {
		c.steady, c.least, c.failedRanks = ordinal, max(0, c.least-1), c.failedRanks[:0]
	}
}
