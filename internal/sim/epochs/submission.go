package epochs

import (
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/sim/kernel"
)

// How operators submit a forced reconfiguration. Packages membership and reconfig decide whether a replica accepts it.

// call gives the change to the survivors that the operators reach until each has accepted it, and then completes it.
func (y *dynasty) call(next *reign, reached []*site, rng *rand.Rand) {
	missing := false
	for _, s := range reached {
		t := s.term
		if s.gone || slices.Contains(s.begun, next) || t != nil && t.mustFollow(next, reached) {
			continue
		}
		missing = true
		if t == nil || t.reign != next.before || rng.IntN(3) == 0 {
			continue
		}
		challenge, err := t.offer(next)
		if err == nil {
			err = t.accept(next, &challenge, next.respond(s, challenge))
		}
		if err != nil && !errors.Is(err, errFallen) {
			y.Fatalf("%s does not continue: %v", t, err)
		}
	}
	for _, s := range next.sites {
		if next.before.id(s) == 0 {
			y.After(kernel.Span(rng, 0, 300*time.Millisecond), func() { y.join(s, next) })
		}
	}
	if missing || !next.complete(reached) {
		y.After(kernel.Span(rng, 0, 200*time.Millisecond), func() { y.call(next, reached, rng) })
	}
}

// complete gives the completion to the survivors that have accepted the change, and reports whether all have stored it.
func (r *reign) complete(reached []*site) bool {
	d := r.document.WithCompletion(r.key.Complete())
	for _, s := range reached {
		if !s.gone && slices.Contains(s.begun, r) && (s.term == nil || s.Begin(d) != nil) {
			return false
		}
	}
	return true
}

// mustFollow reports whether a survivor has executed an ordinal that was in flight when the operators signed, after
// another survivor accepted their change. It has to refuse the change, and the operators complete that without it.
func (t *term) mustFollow(next *reign, left []*site) bool {
	return t.progress().Executed > next.document.Change.Survivors.Newest &&
		slices.ContainsFunc(left, func(s *site) bool { return slices.Contains(s.begun, next) })
}

// respond is the operators' response to a challenge that they have received from a machine.
func (r *reign) respond(from *site, c reconfig.Challenge) []byte {
	return r.key.Respond(from.keyIn(r.before).Public().(ed25519.PublicKey), c.Nonce)
}

// progress is never that of a replay, which takes no simulated time.
func (t *term) progress() membership.Progress {
	executed, _, _ := t.Host.Core().Progress()
	return membership.Progress{Executed: executed}
}

// offer returns the replica's challenge on a new connection, if it would accept a forced reconfiguration.
func (t *term) offer(next *reign) (c reconfig.Challenge, err error) {
	if t.Ended {
		return c, errFallen
	}
	c.Issued = time.Unix(0, t.Calendar())
	binary.LittleEndian.PutUint64(c.Nonce[:], t.world.replayer.rng.Uint64())
	return c, t.member.Config().CheckOffer(next.document, t.progress(), c.Issued)
}

// accept has a replica begin the next epoch by a forced reconfiguration: see package replica, Accept.
func (t *term) accept(next *reign, c *reconfig.Challenge, response []byte) error {
	now := time.Unix(0, t.Calendar())
	if err := t.member.Config().CheckAcceptance(next.document, c.Redeem(response, now), t.progress(), now); err != nil {
		return err
	}
	if err := t.site.Begin(next.document); err != nil {
		return err
	}
	t.leaveOrRestart(next)
	return nil
}

// noteCompletion keeps the completion, or its absence, of a change that the machine is storing.
func (s *site) noteCompletion(r *reign, d *reconfig.Document) {
	s.completions[r] = nil
	if d.Completed() {
		s.completions[r] = r.document.WithCompletion(d.Completion())
	}
}
