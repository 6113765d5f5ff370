package epochs

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// How a replica of a dynasty comes from one epoch to the next, and what may go wrong between any two steps of that.

// writes puts something small on a machine's disk, and is false if the machine falls before or after.
func (y *dynasty) writes(s *site, put func()) bool {
	if !y.storm() || s.ephemeral() || y.rng.IntN(y.plan.tumbles) > 0 {
		put()
		return true
	}
	late := y.rng.IntN(2) == 0
	if late {
		put()
	}
	y.note("%s crashes %s", s, map[bool]string{true: "after a write", false: "before a write"}[late])
	y.away(s, kernel.Span(y.rng, 0, y.plan.trouble))
	return false
}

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
		y.after(0, t.fill)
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
	y.end(s)
	t.cut = y.rng.IntN(2) == 0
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
		y.note("%s has been removed", s)
		s.gone = true
		return
	}
	if err := y.open(s, nil, started); err != nil {
		y.fail("%s cannot start in epoch %d: %v", s, r.Cluster.Epoch, err)
		return
	}
	for _, u := range s.under { // its session hands in again what was under way
		s.submit(u)
	}
}

// end ends the replica of a machine.
func (y *dynasty) end(s *site) {
	if t := s.term; t != nil {
		t.End()
		s.term = nil
	}
}

// fill submits an update that does nothing.
func (t *term) fill() {
	if t.Ended || t.waits {
		return
	}
	s := t.site
	s.own(t.world, []byte(host.Filler))
}

// own submits an update in the name of the machine.
func (s *site) own(y *dynasty, payload []byte) {
	u := wire.Update{Client: s.client(), Seq: s.next(y), Payload: payload}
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

// away stops the replica of a machine, and starts it again later.
func (y *dynasty) away(s *site, long time.Duration) {
	if s.term == nil || s.liar() || s.ephemeral() {
		return
	}
	s.term.cut = y.rng.IntN(2) == 0
	y.end(s)
	y.after(long, func() { y.start(s) })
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
	if y.rng.IntN(2) == 0 {
		s.disk.PowerOff()
	}
	s.disk.Restart()
	s.app, s.under = driver.HashApp{}, nil
	if last := len(s.begun) - 1; last >= 0 && s.begun[last].Cluster.Epoch > s.running.Cluster.Epoch {
		s.running = s.begun[last]
	}
	if slices.Contains(s.begun, s.running) {
		y.began(s.running)
	}
	y.enter(s, true)
}

// trouble lets something happen that replicas have to survive, until the storm is over.
func (y *dynasty) trouble() {
	if !y.storm() {
		return
	}
	y.after(kernel.Span(y.rng, 0, 2*y.plan.trouble), y.trouble)
	s := y.sites[y.rng.IntN(len(y.sites))]
	long := kernel.Span(y.rng, 0, 2*y.plan.trouble)
	kinds := 11
	if y.anew != nil {
		kinds = 6 // there are no disks, and no decisions
	}
	switch y.rng.IntN(kinds) {
	case 0, 1:
		y.note("%s is killed", s)
		y.away(s, long/4)
	case 2:
		y.note("%s is down", s)
		y.away(s, time.Duration(y.plan.storm)/2)
	case 3:
		y.note("all replicas lose power")
		for _, other := range y.sites {
			y.away(other, kernel.Span(y.rng, 0, 50*time.Millisecond))
		}
	case 4, 5:
		c := y.cut(s, long)
		y.note("%s are partitioned from the others for %v", c.Side, long)
		y.plan.net.Cuts = append(slices.DeleteFunc(y.plan.net.Cuts, func(c kernel.Cut) bool { return c.Until < y.now }), c)
	case 6:
		y.loses(s, long/4)
	case 7:
		y.mislays(s, long)
	case 8:
		c := y.cut(s, long)
		y.note("%s does not answer requests for %v", c.Side, long)
		y.deaf = append(slices.DeleteFunc(y.deaf, func(c kernel.Cut) bool { return c.Until < y.now }), c)
	default:
		y.forge()
	}
}

// cut draws whom something separates from the others for so long, one machine among them.
func (y *dynasty) cut(s *site, long time.Duration) kernel.Cut {
	c := kernel.Cut{From: y.now, Until: y.now.Add(long), OneWay: y.rng.IntN(3) == 0, Lost: true}
	for _, other := range y.sites {
		if other == s || y.rng.IntN(4) == 0 {
			c.Side = c.Side.With(other.number)
		}
	}
	return c
}

// quieten ends the storm: whoever can is there from now on.
func (y *dynasty) quieten() {
	if y.anew != nil {
		y.anew.quieten()
		return
	}
	y.note("the fault phase ends")
	y.court.moved = y.now
	for _, s := range y.sites {
		if s.running != nil {
			y.start(s)
		}
	}
	y.look()
}
