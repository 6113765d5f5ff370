package host

import (
	"slices"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/checkpoint"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

// The host compares the replica's checkpoints with its peers' votes, and reports the result in Output.Dissent,
// Confirmed and Diverged. Only a quorum confirms or overrules a state, because two digests can each have f+1 votes.

// comparedCheckpoints is how many checkpoints of each side wait for their counterpart. A slow replica finishes its own
// after later ones have become stable, and the core no longer compares it then.
const comparedCheckpoints = 64

// comparison pairs the checkpoints that this process has written with the stable ones.
type comparison struct {
	own, stable []wire.Checkpoint // by ascending ordinal; at most one list is not empty
	recount     bool              // a vote has arrived since the last Flush
}

// pair adds a checkpoint to one list, and returns the one of the same ordinal from the other list.
func pair(c wire.Checkpoint, list, other *[]wire.Checkpoint) (match wire.Checkpoint, found bool) {
	*other = slices.DeleteFunc(*other, func(o wire.Checkpoint) bool {
		if o.Ordinal == c.Ordinal {
			match, found = o, true
		}
		return o.Ordinal <= c.Ordinal
	})
	if !found && len(*other) == 0 {
		*list = append(*list, c)
		*list = (*list)[max(0, len(*list)-comparedCheckpoints):]
	}
	return match, found
}

// compareOwn compares a checkpoint that this process has written.
func (h *Host) compareOwn(own wire.Checkpoint) {
	if stable, ok := pair(own, &h.comparison.own, &h.comparison.stable); ok {
		h.judge(own, stable.Digest)
	}
}

// compareStable compares a checkpoint that has become stable.
func (h *Host) compareStable(s *effect.Stable) {
	stable := wire.Checkpoint{Ordinal: s.Ordinal, Digest: s.Digest}
	if own, ok := pair(stable, &h.comparison.stable, &h.comparison.own); ok {
		h.judge(own, s.Digest)
	}
}

func (h *Host) judge(own wire.Checkpoint, stable wire.Digest) {
	if own.Digest == stable {
		h.out.Confirmed = own.Ordinal
	} else {
		h.out.Diverged = &effect.Divergence{Ordinal: own.Ordinal, Own: own.Digest, Others: stable}
	}
}

// compareStep examines a step of the core. earlier is Output.Diverged before the step.
func (h *Host) compareStep(in core.Input, earlier *effect.Divergence) {
	if d, s := h.out.Diverged, h.end.stable; d != earlier && in.Restored == nil &&
		(s == nil || s.Ordinal != d.Ordinal || s.Digest != d.Others) {
		h.out.Diverged = earlier // the frozen core reports f+1 votes
	}
	if m := in.Message; in.Resumed != nil ||
		m != nil && (m.Kind == wire.KindCheckpoint || m.Kind == wire.KindCheckpointProof) {
		h.comparison.recount = true
	}
}

// countVotes reports the replica's disputed votes.
func (h *Host) countVotes() {
	if !h.comparison.recount {
		return
	}
	h.comparison.recount = false
	for _, ordinal := range h.votes().OwnVotes() {
		if t := h.votes().Tally(ordinal); t.Dissent {
			h.out.Dissent = append(h.out.Dissent, t)
		}
	}
}

// AwaitsVotes reports whether this process is writing a checkpoint, or has written one that may still become stable.
func (h *Host) AwaitsVotes() bool { return h.scheduler.making != 0 || len(h.comparison.own) > 0 }

// Uncontested returns the newest checkpoint with f+1 equal votes, or zero if more than f votes differ from those.
func (h *Host) Uncontested() wire.Checkpoint {
	c, against := h.votes().Newest(), 0
	for i, voters := range h.votes().Tally(c.Ordinal).Groups {
		if i > 0 {
			against += voters.Len()
		}
	}
	if against > h.cfg.Core.Group.F() {
		return wire.Checkpoint{}
	}
	return wire.Checkpoint{Ordinal: c.Ordinal, Digest: c.Digest}
}

// Tally is checkpoint.Tally.
type Tally = checkpoint.Tally
