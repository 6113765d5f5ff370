package epochs

import (
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/ops/change"
)

// Package change leads operators through a forced reconfiguration, and package membership decides whether a replica
// accepts it.

// forced is the plan of a forced change.
type forced struct {
	survivors []*machine // those that the command reaches
	members   []*machine // of the next epoch, which gets as many new ones as leastF requires
	leastF    int
	from      change.Selection
	newest    uint64 // the last ordinal that a survivor has executed
	retry     func() // creates another change, after this one was abandoned
}

// forceChange runs a command that signs and submits a forced change.
func (s *simulation) forceChange(e *epoch, f forced) {
	c := &command{sim: s, kind: change.Forced, base: e, forced: f}
	c.repeat = c.repeatForced
	c.launch()
}

// submitForced runs a command for the file of a forced change.
func (s *simulation) submitForced(next *epoch, f forced) {
	c := &command{sim: s, kind: change.ForcedFile, base: next.before, next: next, forced: f}
	if next.count(next.acceptedBy) > next.Group.F() {
		c.kind = change.Resumed
	}
	c.repeat = c.repeatForced
	c.launch()
}

// repeatForced follows the advice of the command's error. If no survivor has accepted the change, the operators abandon
// it. Otherwise they finish it, without the survivors that have executed an ordinal too many: those follow later.
func (c *command) repeatForced() {
	next, f := c.next, c.forced
	if next == nil || !slices.ContainsFunc(c.sim.machines, next.acceptedBy) {
		if next != nil {
			c.sim.Logf("operators abandon their change")
			next.submitted = false
		}
		f.retry()
		return
	}
	f.survivors = slices.DeleteFunc(slices.Clone(f.survivors), func(m *machine) bool {
		cannotAccept := m.running != c.base || m.replica != nil && m.replica.isBeyond(next)
		return m.gone || cannotAccept && !next.acceptedBy(m)
	})
	c.sim.submitForced(next, f)
}

func (e *epoch) acceptedBy(m *machine) bool { return slices.Contains(m.dir.begun, e) }

func (c *command) performForced(a change.Action) (change.Outcome, error) {
	f, next := &c.forced, c.next
	switch a.Stage {
	case change.Sealing:
		return c.seal(a.Late)
	case change.Signing:
		c.next = c.sim.forcedEpoch(c.base, *f)
		c.sim.Logf("operators force %v to continue after ordinal %d", f.survivors, f.from.Ordinal)
		if fresh := len(c.next.machines) - len(f.members); fresh >= max(1, c.next.Group.F()) && c.sim.Rand.IntN(2) == 0 {
			f.survivors = []*machine{c.base.machines[f.from.By[0]-1]}
			c.sim.Logf("operators reach only %s", f.survivors[0])
		}
	case change.Offering, change.Accepting, change.Resuming:
		if c.turn < len(f.survivors) {
			return c.give(f.survivors[c.turn], a.Stage != change.Offering)
		}
	case change.Awaiting:
		return until(!slices.ContainsFunc(f.survivors, func(m *machine) bool { return !m.Up() || m.running == c.base }))
	case change.Completing:
		if c.turn == len(f.survivors) {
			break
		}
		m, completed := f.survivors[c.turn], next.document.WithCompletion(next.key.Complete())
		if !next.acceptedBy(m) || m.Begin(completed) != nil {
			return change.Failed, errNoAnswer
		}
		return proceeding, nil
	}
	return change.OK, nil
}

// seal has all survivors make checkpoints, and chooses one.
func (c *command) seal(late bool) (change.Outcome, error) {
	f := &c.forced
	var sealed []*change.Survivor
	for _, m := range f.survivors {
		if m.replica == nil || m.replica.epoch != c.base {
			return change.Failed, errNoAnswer
		}
		f.newest = max(f.newest, m.replica.progress().Executed)
		survivor := &change.Survivor{ID: int(c.base.id(m))}
		switch at, what := m.replica.seal(); {
		case at != nil:
			survivor.Sealed.Ordinal, survivor.Sealed.Digest = at.Ordinal, membership.Digest(at.Digest)
			sealed = append(sealed, survivor)
		case what == host.SealNothing && f.newest > 0:
			c.sim.Logf("%s has executed nothing, and counts as lost", m)
			m.destroy()
		}
	}
	found := change.Candidates(sealed)
	switch {
	case len(sealed) < len(f.survivors):
		return waiting, nil
	case len(found) > 1 && !late:
		return change.Again, nil
	}
	var err error
	if f.from, err = change.Pick(found, 0, c.base.Group.OneCorrect()); err != nil {
		f.from = found[0] // the operators name a survivor with --from, as the error advises
	}
	return change.OK, nil
}

// give offers the change to a survivor, which then accepts it if the command responds to its challenge.
func (c *command) give(m *machine, responds bool) (change.Outcome, error) {
	r, next := m.replica, c.next
	if next.acceptedBy(m) {
		return proceeding, nil
	}
	if r == nil || r.epoch != c.base {
		return change.Failed, errNoAnswer
	}
	challenge, err := r.offer(next)
	if err == nil && responds {
		next.submitted, c.sent = true, append(c.sent, next)
		err = r.accept(next, &challenge, next.respond(m, challenge))
	}
	if err == nil {
		return proceeding, nil
	}
	if !errors.Is(err, errPowerLoss) && !r.isBeyond(next) {
		c.sim.Fatalf("%s does not continue: %v", r, err)
	}
	return change.Failed, err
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
