package numbering

import (
	"cmp"
	"math/rand/v2"
	"time"

	"github.com/primebft/prime/internal/proto/claim"
)

const (
	// A claim picks the block after the present. Collisions widen the choice, from firstSpread up to maxSpread blocks,
	// which end within the session table's grace period. Beyond it the table has less capacity.
	firstSpread, maxSpread = 4, 2048
	// After quickLosses, a client pauses before its next claim, for pausePerLoss each, up to maxPause.
	quickLosses, pausePerLoss, maxPause = 4, 10 * time.Millisecond, 200 * time.Millisecond
)

// Claim is an attempt to become the only user of a block. The client submits it as an update (package claim), and
// passes it to [Source.AddBlock] if that update is executed. Otherwise it calls [Losses.Add], and plans another.
type Claim struct {
	Seq uint64 // the first number of the block, which the claim itself uses
	// UsableAt is when the present reaches the block. The client adds the block no earlier, so that the key's next
	// process claims a higher one.
	UsableAt time.Time

	epoch uint32 // the latest known one when the claim was planned
}

// PlanClaim chooses the block to claim next. present is a result of [ClusterTime.Present] other than 0.
func (s *Source) PlanClaim(present uint64, losses Losses, now time.Time) Claim {
	b := &s.blocks
	c := Claim{Seq: b.choose(cmp.Or(b.surveyed, present), losses.contention()), UsableAt: now, epoch: b.epoch}
	b.surveyed = 0
	for s.env.InFlight(c.Seq) {
		c.Seq += claim.Block
	}
	// Only a shared key or a wrong clock puts a block further ahead, and numbers then have no order to wait for.
	if present < c.Seq && c.Seq <= present+(firstSpread+1)*claim.Block {
		c.UsableAt = now.Add(time.Duration(c.Seq-present) * time.Microsecond)
	}
	return c
}

// AddBlock adds the block of a claim that was executed in the given epoch. It returns false, and adds nothing, if a
// later epoch has begun meanwhile, which may have undone the claim.
func (s *Source) AddBlock(c Claim, epoch uint32) bool {
	b := &s.blocks
	if max(c.epoch, epoch) < b.epoch {
		return false
	}
	s.EnterEpoch(epoch)
	b.next, b.newest = append(b.next, c.Seq+1), c.Seq
	return true
}

// choose returns the first number of a block. It prefers the block after the one in use, which needs no new range in
// the session table, and then rising numbers. Each level of contention widens a random choice 16-fold.
func (b *blocks) choose(present uint64, contention int) uint64 {
	first, last := claim.First(present)+claim.Block, claim.First(present)+maxSpread*claim.Block
	if b.newest < present+recent {
		if contention == 0 && len(b.next) > 0 {
			return b.newest + claim.Block
		}
		first = max(first, b.newest+claim.Block)
	}
	if contention == 0 {
		return first
	}
	spread := min(uint64(firstSpread)<<(4*(min(contention, quickLosses)-1)), 1+(last-first)/claim.Block)
	return first + rand.N(spread)*claim.Block
}

// Losses counts the claims that have failed in a row. The zero value has none.
type Losses struct {
	total      int
	collisions int // those in which another process had used the block
}

// Add counts a failed claim, and returns how long to pause before the next one.
func (l *Losses) Add(collision bool) (pause time.Duration) {
	l.total++
	if collision {
		l.collisions++
	}
	if l.total <= quickLosses {
		return 0
	}
	return min(time.Duration(l.total)*pausePerLoss, maxPause)
}

// contention returns how widely to spread the next claim. Only other processes justify a block far ahead.
func (l *Losses) contention() int { return max(l.collisions, min(l.total, 1)) }
