package epochs

import (
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/kernel"
)

// A forgetful dynasty is a cluster of replicas that remember nothing: whoever loses power has forgotten its
// epoch. When too many have, the cluster begins anew, by the rule that replicas run (reconfig.Roll). See
// docs/adr/0040-resets.md.

// oblivion is what is particular to a forgetful dynasty.
type oblivion struct {
	y        *dynasty
	rolls    map[*site]*reconfig.Roll
	streams  map[*reign]*stream
	born     map[check.UpdateKey]clock.Instant // when an update was submitted first
	heard    []reconfig.Notice                 // which liars repeat
	willing  map[*site]bool                    // it ended by the rule, and not because it lost power
	ordinals uint64
	restart  clock.Instant     // when all were started last, after the storm
	last     []check.UpdateKey // which show that the last epoch works
}

// stream is what correct replicas have executed in one epoch.
type stream struct {
	chains   [][32]byte // after each ordinal
	executed map[check.UpdateKey]bool
	stopped  group.Set     // correct machines that have lost power there
	over     clock.Instant // when the next epoch began; 0: it has not
}

func newOblivion(y *dynasty) *oblivion {
	c := &y.plan.first
	c.Rules = config.NewestRules
	c.Reset = kernel.Choose(y.rng, config.ResetAutomatic, config.ResetAutomatic, config.ResetOperator)
	return &oblivion{y: y, rolls: map[*site]*reconfig.Roll{}, streams: map[*reign]*stream{},
		born: map[check.UpdateKey]clock.Instant{}, willing: map[*site]bool{}}
}

func (o *oblivion) stream(r *reign) *stream {
	if o.streams[r] == nil {
		o.streams[r] = &stream{executed: map[check.UpdateKey]bool{}}
	}
	return o.streams[r]
}

// open starts the replica of a machine, which signs nothing in an epoch that it has begun before.
func (o *oblivion) open(s *site) error {
	y, r := o.y, s.running
	t, err := y.newTerm(s, true)
	if err != nil {
		return err
	}
	s.term, s.states, s.newest = t, nil, nil
	if o.rolls[s], err = reconfig.NewRoll(r.Cluster, y.council.operators()); err != nil {
		return err
	}
	if s.liar() {
		return y.corrupt(t, nil)
	}
	t.plan = membership.Start(s.situation())
	t.silent = t.plan.Role == membership.Silent && !y.options.Amnesia
	t.waits = t.silent
	if t.silent {
		own := reconfig.Resign(s.keyIn(r), r.Cluster, int(t.ID))
		o.rolls[s].Hear(reconfig.Notice{Resigned: []reconfig.Resignation{own}})
		if !o.willing[s] {
			o.stream(r).stopped = o.stream(r).stopped.With(s.number)
		}
	}
	delete(o.willing, s)
	if t.plan.MarkEarly && !y.writes(s, t.writeMarker) {
		return nil
	}
	if err := t.Start(); err != nil {
		return err
	}
	if !t.silent {
		o.began(r)
		t.beginCheck()
	}
	y.after(kernel.Span(y.rng, 0, y.plan.look), func() { o.consent(t) })
	t.lives()
	return t.newMember()
}

// began notes that a correct replica takes part in an epoch.
func (o *oblivion) began(r *reign) {
	y, before := o.y, r.before
	if before == nil || before.next == r {
		return
	}
	was := o.stream(before)
	if k := before.Group.K(); was.stopped.Len() <= k {
		y.fail("epoch %d begins with a reset, although only %d replicas have stopped and the cluster tolerates %d",
			r.Cluster.Epoch, was.stopped.Len(), k)
	}
	before.next, y.newest, was.over = r, r, y.now
	y.report.Epochs++
	y.note("epoch %d begins with a reset; %s had stopped", r.Cluster.Epoch, was.stopped)
	for _, s := range r.sites {
		if s.liar() && y.rng.IntN(4) > 0 {
			y.after(kernel.Span(y.rng, 0, 300*time.Millisecond), func() {
				y.end(s)
				s.running = r
				o.start(s)
			})
		}
	}
}

// start starts a machine in the newest epoch that its folder knows of.
func (o *oblivion) start(s *site) {
	if s.term != nil {
		return
	}
	o.y.report.Starts++
	if n := len(s.begun); n > 0 && !s.liar() {
		s.running = s.begun[n-1]
	}
	if err := o.open(s); err != nil {
		o.y.fail("%s cannot start: %v", s, err)
	}
}

// consent lets operators say that the cluster begins anew, when they see that it cannot go on.
func (o *oblivion) consent(t *term) {
	y := o.y
	if t.Ended || t.site.liar() {
		return
	}
	y.after(y.plan.look, func() { o.consent(t) })
	if o.rolls[t.site].Hopeless() && y.rng.IntN(3) == 0 {
		_, _ = t.member.Hear(t.reign.Cluster.Epoch, reconfig.Consent(y.council.key, t.reign.Cluster)) // it is of this epoch
		t.live()
	}
}

// lie is what a liar says: that it has forgotten the epoch, in which it goes on; that others have; or what
// somebody said earlier.
func (o *oblivion) lie(s *site, r *reign) (n reconfig.Notice) {
	switch rng := o.y.rng; rng.IntN(4) {
	case 0:
		n.Resigned = append(n.Resigned, reconfig.Resign(s.keyIn(r), r.Cluster, int(r.id(s))))
	case 1:
		for id := range r.sites {
			n.Resigned = append(n.Resigned, reconfig.Resign(s.keyIn(r), r.Cluster, id+1))
		}
	case 2:
		if len(o.heard) > 0 {
			n = o.heard[rng.IntN(len(o.heard))]
		}
	}
	return n
}

// ends starts a replica again, because its cluster begins anew or will.
func (o *oblivion) ends(t *term) {
	y, s := o.y, t.site
	y.note("%s: %s ends", s, t)
	o.willing[s] = true
	t.cut = y.rng.IntN(2) == 0
	y.end(s)
	y.after(kernel.Span(y.rng, 0, 50*time.Millisecond), func() { o.start(s) })
}

// submitted notes when an update came to the cluster first.
func (o *oblivion) submitted(u *wire.Update) {
	if o == nil {
		return
	}
	if key := (check.UpdateKey{Client: u.Client, Seq: u.Seq}); o.born[key] == 0 {
		o.born[key] = o.y.now
	}
}

// executes checks an ordinal of a correct replica.
func (o *oblivion) executes(t *term, e *effect.Delivery) {
	y, had := o.y, o.stream(t.reign)
	if e.Ordinal <= uint64(len(had.chains)) {
		if had.chains[e.Ordinal-1] != t.site.app.Chain {
			y.fail("%s disagrees with another correct replica about the history up to ordinal %d", t, e.Ordinal)
		}
		return
	}
	had.chains = append(had.chains, t.site.app.Chain)
	o.ordinals++
	for i := range e.Updates {
		key := check.UpdateKey{Client: e.Updates[i].Client, Seq: e.Updates[i].Seq}
		if had.executed[key] {
			y.fail("%s executes update %d of a client twice", t, key.Seq)
		}
		if had.over != 0 && o.born[key] > had.over {
			y.fail("%s executes an update that was submitted after the next epoch began: two epochs are running", t)
		}
		had.executed[key] = true
		y.clients.executed(key)
	}
}

// quieten has all lose power once more when the storm ends, and waits until they order again.
func (o *oblivion) quieten() {
	y := o.y
	y.note("the fault phase ends")
	y.court.moved = y.now
	o.wipe()
	o.await()
}

// wipe has all machines lose power, and starts them again.
func (o *oblivion) wipe() {
	y := o.y
	y.note("all replicas lose power")
	o.restart, o.last = y.now, nil
	for _, s := range y.sites {
		y.away(s, kernel.Span(y.rng, 0, 50*time.Millisecond))
		y.after(50*time.Millisecond, func() { o.start(s) })
	}
}

// stuck is after how long people start all replicas again that do not order. They have to where power has
// failed a second time while an epoch began, and liars keep quiet.
const stuck = 5 * time.Second

// await ends the dynasty when all is well.
func (o *oblivion) await() {
	y := o.y
	wrong := o.wrong()
	switch took := y.now.Sub(y.court.moved); {
	case wrong == "" && o.last != nil:
		y.report.Slowest, y.over = took, true
		return
	case took > settles:
		y.fail("%v after the fault phase: %s", took, wrong)
		return
	}
	if y.now.Sub(o.restart) > stuck {
		o.wipe()
	}
	if wrong == "" {
		for _, s := range y.newest.sites {
			if !s.liar() {
				u := wire.Update{Client: kernel.ClientID(2000 + int(s.number)), Seq: uint64(y.calendar()) / 1000,
					Payload: []byte("works")}
				o.last = append(o.last, check.UpdateKey{Client: u.Client, Seq: u.Seq})
				y.report.Accepted++
				s.submit(u)
			}
		}
	}
	y.after(50*time.Millisecond, o.await)
}

// wrong is what is not well yet; empty if nothing is.
func (o *oblivion) wrong() string {
	had := o.stream(o.y.newest)
	for _, s := range o.y.newest.sites {
		switch t := s.term; {
		case s.liar():
		case t == nil || t.reign != o.y.newest || t.silent:
			return s.standing() + " is not in the last epoch"
		case t.waits:
			return s.standing() + " has not finished its check for lost state"
		case s.app.Ordinal != uint64(len(had.chains)):
			return s.standing() + " lacks ordinals that others have executed"
		}
	}
	if slices.ContainsFunc(o.last, func(key check.UpdateKey) bool { return !had.executed[key] }) {
		return "updates are not executed"
	}
	return ""
}

// jumped checks the state of others with which a correct replica goes on.
func (o *oblivion) jumped(t *term) {
	had, app := o.stream(t.reign), &t.site.app
	if app.Ordinal > uint64(len(had.chains)) || had.chains[app.Ordinal-1] != app.Chain {
		o.y.fail("%s resumes with a state of ordinal %d that no correct replica had", t, app.Ordinal)
	}
}
