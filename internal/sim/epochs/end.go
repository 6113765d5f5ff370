package epochs

import (
	"slices"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/driver"
)

// How a replica of a dynasty comes from one epoch to the next, and what may go wrong between any two steps of that.

// obeys does what concerns the end of the epoch, before anything else happens; false if the machine falls.
func (t *term) obeys(out *host.Output) bool {
	y, s := t.world, t.site
	y.court.seen(t, out)
	if e := out.Ending; e != nil {
		if !y.writes(s, func() { s.ending = host.Ended{Epoch: t.reign.Cluster.Epoch, Ending: *e} }) {
			return false
		}
		y.court.ends(t, *e)
	}
	if out.Fill {
		y.After(0, t.fill)
	}
	if out.Over {
		t.over = true
	}
	if out.Ending != nil || out.Over {
		t.lives()
	}
	return true
}

// leave goes on in the next epoch. What the replica has sent may not arrive any more.
func (t *term) leave(next *reign) {
	y, s := t.world, t.site
	s.handoff = t.plan.Handoff(t.uncertain(), t.over && t.Settings.Ending == host.Ending{})
	s.Stop()
	t.Severed = y.Rand.IntN(2) == 0
	if s.after(next.before.Cluster.Epoch) == nil && !y.writes(s, func() { s.extend(next) }) {
		return
	}
	if !y.writes(s, func() { s.running = next }) {
		return
	}
	if s.ephemeral() {
		y.report.Ephemeral++
	}
	y.began(next)
	y.enter(s, next.first() != t.reign.first()) // a reset restarts the process
}

// enter starts the replica of a machine in the epoch that it has come to, if it is a member. started: the process
// begins.
func (y *dynasty) enter(s *site, started bool) {
	r := s.running
	if r.id(s) == 0 {
		y.Logf("%s has been removed", s)
		s.gone = true
		return
	}
	if err := y.open(s, nil, started); err != nil {
		y.Fatalf("%s cannot start in epoch %d: %v", s, r.Cluster.Epoch, err)
		return
	}
	for _, u := range s.under { // its session hands in again what was under way
		s.submit(u)
	}
}

// fill submits an update that does nothing.
func (t *term) fill() {
	if t.Ended || t.Passive {
		return
	}
	s := t.site
	s.own(t.world, []byte(host.Filler))
}

// own submits an update in the name of the machine.
func (s *site) own(y *dynasty, payload []byte) {
	u := wire.Update{Client: s.client(), Seq: s.next(), Payload: payload}
	if s.under = append(s.under, u); len(s.under) > 8 {
		s.under = s.under[1:]
	}
	s.submit(u)
}

// submit gives an update, or the members of a batch, to the machine's replica.
func (s *site) submit(batch ...wire.Update) {
	t := s.term
	if t == nil {
		return
	}
	for i := range batch {
		t.world.anew.submitted(&batch[i])
	}
	if r := t.reign; r.Wire.SignedUpdates {
		batch = slices.Clone(batch)
		key := slices.Repeat(batch[0].Client[:], 2) // kernel.Checksum uses only the public half
		sign.SignBatch(r.Scheme, key, r.Cluster.ID, batch)
	}
	t.Give(core.Input{Submit: batch})
}

// start starts the replica of a machine again, in the newest epoch that its folder knows of.
func (y *dynasty) start(s *site) {
	if s.term != nil || s.gone {
		return
	}
	if y.anew != nil {
		y.anew.start(s)
		return
	}
	y.report.Starts++
	s.Reboot(y.Rand.IntN(2) == 0)
	s.App, s.under = driver.HashApp{}, nil
	if last := len(s.begun) - 1; last >= 0 && s.begun[last].Cluster.Epoch > s.running.Cluster.Epoch {
		s.running = s.begun[last]
	}
	if slices.Contains(s.begun, s.running) {
		y.began(s.running)
	}
	y.enter(s, true)
}
