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

// submitForced offers the change to the reachable survivors until each has accepted it, and then completes it.
func (s *simulation) submitForced(next *epoch, reached []*machine, rng *rand.Rand) {
	missing := false
	for _, m := range reached {
		r := m.replica
		if m.gone || slices.Contains(m.dir.begun, next) || r != nil && r.mustFollow(next, reached) {
			continue
		}
		missing = true
		if r == nil || r.epoch != next.before || rng.IntN(3) == 0 {
			continue
		}
		challenge, err := r.offer(next)
		if err != nil && r.isBeyond(next) { // by mustFollow, no survivor has accepted the change
			s.forceAgain(next, rng)
			return
		}
		if err == nil {
			err = r.accept(next, &challenge, next.respond(m, challenge))
		}
		if err != nil && !errors.Is(err, errPowerLoss) {
			s.Fatalf("%s does not continue: %v", r, err)
		}
	}
	for _, m := range next.machines {
		if next.before.id(m) == 0 {
			s.After(kernel.Span(rng, 0, 300*time.Millisecond), func() { s.join(m, next) })
		}
	}
	if missing || !next.complete(reached) {
		s.After(kernel.Span(rng, 0, 200*time.Millisecond), func() { s.submitForced(next, reached, rng) })
	}
}

// forceAgain abandons a forced reconfiguration that a survivor has outrun, and creates another, as the refusal advises.
func (s *simulation) forceAgain(abandoned *epoch, rng *rand.Rand) {
	s.Logf("a survivor has executed more ordinals; operators abandon their change")
	abandoned.submitted = false
	if s.absence == nil { // otherwise the script makes the next change
		s.rescue(abandoned.before, slices.Clone(abandoned.machines), rng)
	}
}

// complete gives the completion to the survivors that have accepted the change, and reports whether all have stored it.
func (e *epoch) complete(reached []*machine) bool {
	d := e.document.WithCompletion(e.key.Complete())
	for _, m := range reached {
		if !m.gone && slices.Contains(m.dir.begun, e) && (m.replica == nil || m.Begin(d) != nil) {
			return false
		}
	}
	return true
}

// mustFollow reports whether a survivor has executed an ordinal that was in flight when the operators signed, after
// another survivor accepted their change. It has to refuse the change, and the operators complete that without it.
func (r *replica) mustFollow(next *epoch, left []*machine) bool {
	return r.isBeyond(next) &&
		slices.ContainsFunc(left, func(m *machine) bool { return slices.Contains(m.dir.begun, next) })
}

// isBeyond reports whether a survivor has executed more than a forced reconfiguration allows.
func (r *replica) isBeyond(next *epoch) bool {
	return r.progress().Executed > next.document.Change.Survivors.Newest
}

// respond is the operators' response to a challenge that they have received from a machine.
func (e *epoch) respond(from *machine, c reconfig.Challenge) []byte {
	return e.key.Respond(from.keyIn(e.before).Public().(ed25519.PublicKey), c.Nonce)
}

// progress is never that of a replay, which takes no simulated time.
func (r *replica) progress() membership.Progress {
	executed, _, _ := r.Host.Core().Progress()
	return membership.Progress{Executed: executed}
}

// offer returns the replica's challenge on a new connection, if it would accept a forced reconfiguration.
func (r *replica) offer(next *epoch) (c reconfig.Challenge, err error) {
	if r.Ended {
		return c, errPowerLoss
	}
	c.Issued = time.Unix(0, r.Calendar())
	binary.LittleEndian.PutUint64(c.Nonce[:], r.sim.replayer.rng.Uint64())
	return c, r.member.Config().CheckOffer(next.document, r.progress(), c.Issued)
}

// accept has a replica begin the next epoch by a forced reconfiguration: see package replica, Accept.
func (r *replica) accept(next *epoch, c *reconfig.Challenge, response []byte) error {
	now := time.Unix(0, r.Calendar())
	if err := r.member.Config().CheckAcceptance(next.document, c.Redeem(response, now), r.progress(), now); err != nil {
		return err
	}
	if err := r.machine.Begin(next.document); err != nil {
		return err
	}
	r.leaveOrRestart(next, next.document)
	return nil
}
