package numbering

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/claim"
	"github.com/primebft/prime/internal/proto/group"
)

// recent is the age, in microseconds, up to which a block cannot expire soon: half the session table's grace period.
const recent = uint64(5 * time.Second / time.Microsecond)

// blocks holds the numbers that this process owns and has not used.
type blocks struct {
	next     []uint64  // the first unused number of each block, in order of use
	epoch    uint32    // in which they were won
	newest   uint64    // first number of the block that was won last, even if it was dropped
	surveyed uint64    // the result of a survey, which replaces the present for one claim; or 0
	stale    group.Set // replicas that have advised new blocks
}

func (b *blocks) remaining() (count uint64) {
	for _, seq := range b.next {
		count += claim.Block - seq%claim.Block
	}
	return count
}

func (b *blocks) take() uint64 {
	seq := b.next[0]
	b.next[0]++
	if b.next[0]%claim.Block == 0 {
		b.next = b.next[1:]
	}
	return seq
}

// unused reports whether take may still return seq.
func (b *blocks) unused(seq uint64) bool {
	return slices.ContainsFunc(b.next, func(next uint64) bool { return claim.First(seq) < next && next <= seq })
}

func (b *blocks) drop() { b.next = nil }

// NeedsBlock reports whether less than half a block is left. Claiming this early keeps a busy client from waiting.
func (s *Source) NeedsBlock() bool { return s.blocks.remaining() < claim.Block/2 }

// EnterEpoch is called with an epoch that a correct replica has reached. It drops the blocks of earlier epochs, because
// a reset or a forced reconfiguration may have undone their claims.
func (s *Source) EnterEpoch(epoch uint32) {
	if epoch > s.blocks.epoch {
		s.blocks.epoch = epoch
		s.blocks.drop()
	}
}

// NoteReport records whether a replica's report advises new blocks, and drops all blocks when f+1 replicas have.
func (s *Source) NoteReport(from group.ID, stale bool) {
	b := &s.blocks
	if stale {
		b.stale = b.stale.With(from)
	}
	if b.stale.Len() > s.cfg.F {
		b.stale = 0
		b.drop()
	}
}

// DropRefused drops all blocks if the replicas have refused a number from one of them. A late refusal from a block that
// is already gone has no effect.
func (s *Source) DropRefused(seq uint64) {
	if lastOfBlock := claim.First(seq) + claim.Block - 1; s.blocks.unused(lastOfBlock) {
		s.blocks.drop()
	}
}

// DropOld drops all blocks unless the newest is recent. Other processes with the key may have made older ones expire.
func (s *Source) DropOld(cluster ClusterTime) {
	if s.blocks.newest+recent < cluster.reached {
		s.blocks.drop()
	}
}
