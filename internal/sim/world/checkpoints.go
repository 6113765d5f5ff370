package world

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// checkpoints is what a world knows of them.
type checkpoints struct {
	rng       *rand.Rand
	made      map[uint64]wire.Digest // by correct replicas
	stable    []uint64               // by replica: the newest that it said is stable
	transfers int                    // states given to replicas that lacked them
}

// drawCheckpoints lets replicas make checkpoints in half of the worlds, and in most of those forget history soon, so
// that whoever was away for a while needs one. Attacks on checkpoints are drawn here too. It has randomness of its own.
func drawCheckpoints(rng *rand.Rand, p *plan) {
	if rng.IntN(2) == 0 {
		return
	}
	l := &p.limits
	l.CheckpointOrdinals = kernel.Choose(rng, 1, 1, 1, 2, 2, 3, 5, 20, 50)
	l.CheckpointBytes = kernel.Choose(rng, 0, 0, 200, 3000, 50_000)
	l.HistoryBytes = 0 // or what comes after a checkpoint might not be kept
	if rng.IntN(4) > 0 {
		l.History = kernel.Choose(rng, 1, 1, 2, l.OrdinalWindow)
	}
	for i := range p.replicas {
		if r := &p.replicas[i]; len(r.attacks) > 0 && rng.IntN(2) == 0 {
			r.attacks = append(r.attacks, kernel.Choose(rng, "wrong-checkpoints", "two-checkpoints", "no-checkpoints",
				"flood-checkpoints",
				"forged-proofs"))
		}
	}
	if rng.IntN(3) > 0 { // somebody is away for most of the storm, and what is sent to it meanwhile is lost
		p.net.Hold = false
		away := kernel.Cut{From: moment(rng, p.stormEnd/4), Until: p.stormEnd,
			Side: group.SetOf(group.FromIndex(rng.IntN(len(p.replicas))))}
		away.Until = away.Until.Add(-kernel.Span(rng, 0, time.Duration(p.stormEnd)/4))
		p.net.Cuts = append(p.net.Cuts, away)
	}
}

// Completes compares a checkpoint with those of other replicas. In a plain run every checkpoint reaches the disk.
func (n *node) Completes(c *driver.Checkpoint) bool {
	w := n.world
	switch known, ok := w.checkpoints.made[c.Ordinal]; {
	case !n.correct():
		if ok { // otherwise it is the first, and votes for what it has
			c.Digest = known
		}
	case !ok:
		w.checkpoints.made[c.Ordinal] = c.Digest
	case known != c.Digest:
		w.fail("%s's checkpoint of ordinal %d differs from that of another correct replica", n.ID, c.Ordinal)
	}
	return true
}

// stabilised checks what a correct replica says of checkpoints: the stable one only rises, is what correct replicas
// made, and has a quorum of signatures; and no correct replica diverges.
func (w *world) stabilised(n *node, out *effect.Output) {
	if d := out.Diverged; d != nil {
		w.fail("%s finds that it has diverged at ordinal %d", n.ID, d.Ordinal)
	}
	s := out.Stable
	if s == nil {
		return
	}
	last := &w.checkpoints.stable[n.ID.Index()]
	if s.Ordinal <= *last {
		w.fail("%s reports checkpoint %d as stable after checkpoint %d", n.ID, s.Ordinal, *last)
	}
	*last = s.Ordinal
	w.proven(n, s, w.plan.group.Quorum())
}

// proven checks that a checkpoint has so many distinct votes, and is the one that correct replicas made.
func (w *world) proven(n *node, s *effect.Stable, least int) {
	var signers group.Set
	for _, v := range s.Proof.Votes {
		m, ok := v.Msg.(*wire.Checkpoint)
		if !ok || m.Ordinal != s.Ordinal || m.Digest != s.Digest || w.setup.Verifier.Verify(v) != nil {
			w.fail("%s accepts a checkpoint of ordinal %d with an invalid vote of %s", n.ID, s.Ordinal, v.Sender)
			return
		}
		signers = signers.With(v.Sender)
	}
	if signers.Len() < least {
		w.fail("%s accepts a checkpoint of ordinal %d with too few votes: %s", n.ID, s.Ordinal, signers)
	}
	if made, ok := w.checkpoints.made[s.Ordinal]; !ok || made != s.Digest {
		w.fail("%s accepts a checkpoint of ordinal %d that no correct replica made", n.ID, s.Ordinal)
	}
}

// Source asks one peer. An attacker sends something else, whose digest is not that of the checkpoint, and nothing comes
// of it.
func (n *node) Source(lacks *effect.Stable) (c *driver.Checkpoint, retry bool) {
	w := n.world
	if w.now < n.plan.fetchesFrom {
		return nil, false
	}
	peer := w.nodes[w.checkpoints.rng.IntN(len(w.nodes))]
	if c = peer.stored.Match(lacks.Ordinal, lacks.Digest); c == nil || !peer.live() {
		return nil, true
	}
	w.checkpoints.transfers++
	w.note(w.now, fmt.Sprintf("receives the state of ordinal %d", c.Ordinal), n.ID, peer.ID, nil)
	return c, false
}

// jump checks a jump, and moves what the checkers know of the node.
func (w *world) jump(n *node, d *effect.Delivery) {
	if d.Ordinal <= n.at || d.Jump.Ordinal != d.Ordinal || len(d.Updates) > 0 {
		w.fail("%s installs the checkpoint of ordinal %d, but has executed %d", n.ID, d.Ordinal, n.at)
		return
	}
	n.at = d.Ordinal
	if d.Ordinal <= w.history.at[n.ID.Index()] {
		return // in an earlier life
	}
	w.note(w.now, fmt.Sprintf("resumes after ordinal %d", d.Ordinal), n.ID, 0, nil)
	if line := w.history.jump(n.ID, d); line != nil {
		w.ownExecuted(n, line[n.ID.Index()].Seq)
		w.passed(n, d.Ordinal)
	}
}

// passed takes a replica out of those that have to execute what it was given the result of.
func (w *world) passed(n *node, ordinal uint64) {
	for _, h := range w.calm.held.waiting {
		if at := w.history.done[h.key]; w.history.settled[h.key] && at <= ordinal {
			h.remaining = h.remaining.Without(n.ID)
		}
	}
}

// jump checks the state that a replica goes on with: it is what executing everything has left behind. It returns what
// was eligible.
func (h *history) jump(who group.ID, d *effect.Delivery) wire.Vector {
	if d.Ordinal > uint64(len(h.ordinals)) {
		h.fail("%s resumes after ordinal %d, which no replica has executed", who, d.Ordinal)
		return nil
	}
	h.state(who, d.Jump)
	line := h.ordinals[d.Ordinal-1].line
	h.at[who.Index()], h.views.by[who.Index()].delivered = d.Ordinal, d.Ordinal
	h.skipped[who.Index()] = line
	return line
}

// state checks a state of the core against the history, and against what other correct replicas have after that
// ordinal.
func (h *history) state(who group.ID, s *effect.State) {
	o := &h.ordinals[s.Ordinal-1]
	if !slices.Equal(o.line, s.Vector) || s.Time != o.delivery.Time {
		h.fail("the state of %s after ordinal %d does not match the agreed history", who, s.Ordinal)
		return
	}
	b := s.Append(nil)
	if o.state == nil {
		o.state = b
	} else if !bytes.Equal(o.state, b) {
		h.fail("the state of %s after ordinal %d differs from that of another correct replica", who, s.Ordinal)
	}
}

// vote checks that a correct replica votes for one checkpoint of an ordinal.
func (p *promises) vote(env *wire.Envelope, m *wire.Checkpoint) {
	key := checkpointKey{env.Sender, m.Ordinal}
	if before, ok := p.checkpoints[key]; ok && before != m.Digest {
		p.fail("%s votes for two checkpoints of ordinal %d", env.Sender, m.Ordinal)
	}
	p.checkpoints[key] = m.Digest
}

// checkpointKey is a vote of a replica.
type checkpointKey struct {
	by      group.ID
	ordinal uint64
}

// newCheckpoints is for a world of n replicas.
func newCheckpoints(seed uint64, n int) checkpoints {
	return checkpoints{rng: rand.New(rand.NewPCG(seed, 6)), made: map[uint64]wire.Digest{}, stable: make([]uint64, n)}
}
