package epochs

import (
	"bytes"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/kernel"
)

// court holds a dynasty to what its users and operators expect: one stream over all epochs, in which every update of a
// client is once; one end of each epoch, which a quorum has voted for; and after the storm a cluster that works, with
// all its members in it.
type court struct {
	y        *dynasty
	ordinals []verdict
	executed map[check.UpdateKey]uint64                    // ordinal of each update
	redeemed func(key check.UpdateKey, took time.Duration) // of a test; nil: none looks
	moved    clock.Instant                                 // when the storm ended, or the last epoch began after that
	held     map[check.UpdateKey]*pledge                   // with which each member shows that the cluster works
	heldIn   *reign                                        // the epoch in which works submitted them
	forced   *reign                                        // the epoch that operators have forced; nil if there is none
}

// verdict is what correct replicas have executed up to an ordinal.
type verdict struct {
	chain [32]byte
	reign *reign
}

func (c *court) init(y *dynasty) { c.y, c.executed = y, map[check.UpdateKey]uint64{} }

// seen looks at what a correct replica says of itself and of others.
func (c *court) seen(t *term, out *host.Output) {
	y := c.y
	if out.Diverged != nil || out.Failed != nil {
		y.fail("%s: diverged: %+v; no log: %v", t, out.Diverged, out.Failed)
	}
	for i := range out.Events {
		if e := &out.Events[i]; e.Kind == trace.Installed {
			t.reign.view = max(t.reign.view, e.View)
		}
	}
	for i := range out.Refused {
		r := &out.Refused[i]
		if r.Why == effect.Expired && y.clients.awaits(check.UpdateKey{Client: r.Client, Seq: r.Seq}) {
			y.fail("%s rejects an update as expired that no replica has executed", t)
		}
	}
	for i := range out.Evidence {
		culprit := t.reign.sites[out.Evidence[i].First.Sender.Index()]
		if !culprit.lied(t.reign) && culprit.forgetful != t.reign {
			y.fail("%s blacklists the correct replica %s because of two %s", t, culprit, out.Evidence[i].First.Kind)
		}
	}
}

// ends checks how a correct replica says that its epoch ends.
func (c *court) ends(t *term, e host.Ending) {
	r, known := t.reign, &t.reign.ended
	if known.Decided == 0 {
		next := c.y.decided(e.Change)
		if next == nil || next.before != r {
			c.y.fail("%s ends its epoch by a reconfiguration without a quorum of votes", t)
			return
		}
		c.y.note("%s: %s ends: change %x is decided by ordinal %d", t.site, t, e.Change[:4], e.Decided)
		*known = e
	}
	if e.Cut != 0 && known.Cut == 0 {
		c.y.note("%s: %s ends after ordinal %d", t.site, t, e.Cut)
		known.Cut = e.Cut
	}
	if e.Change != known.Change || e.Cut != 0 && e.Cut != known.Cut {
		c.y.fail("%s ends after ordinal %d by change %x, others after %d by %x", t, e.Cut, e.Change[:4], known.Cut,
			known.Change[:4])
	}
}

// decided is the epoch that begins by a change for which a quorum has voted; nil if there is none.
func (y *dynasty) decided(change [32]byte) *reign {
	for _, r := range y.reigns {
		if r.document != nil && r.payload != nil && r.document.Digest() == change {
			return r
		}
	}
	return nil
}

// executes checks an ordinal against what others have executed, and what was in it.
func (c *court) executes(t *term, e *effect.Delivery) {
	y, r := c.y, t.reign
	if y.anew != nil {
		y.anew.executes(t, e)
		return
	}
	if c.discards(r, e.Ordinal) {
		return
	}
	c.redeem(t, e)
	if cut := r.ended.Cut; cut != 0 && e.Ordinal > cut {
		y.fail("%s executes ordinal %d, and its epoch has ended after %d", t, e.Ordinal, cut)
		return
	}
	if e.Ordinal <= uint64(len(c.ordinals)) {
		switch v := &c.ordinals[e.Ordinal-1]; {
		case v.reign != r:
			y.fail("%s executes ordinal %d, which is of epoch %d", t, e.Ordinal, v.reign.Cluster.Epoch)
		case v.chain != t.site.app.Chain:
			y.fail("%s disagrees with another correct replica about the history up to ordinal %d", t, e.Ordinal)
		}
		return
	}
	c.ordinals = append(c.ordinals, verdict{t.site.app.Chain, r})
	if d := r.ended.Decided; d == e.Ordinal {
		if next := y.decided(r.ended.Change); next != nil && e.Time > next.document.Change.Until.UnixNano() {
			y.fail("%s ends its epoch by a reconfiguration certificate that was ordered too late", t)
		}
	}
	for i := range e.Updates {
		c.takes(t, e.Ordinal, &e.Updates[i])
	}
	for i := range e.Dropped {
		d := &e.Dropped[i]
		if d.Why != effect.Duplicate && y.clients.awaits(check.UpdateKey{Client: d.Client, Seq: d.Seq}) {
			y.fail("%s executes update %d of a client without effect, for reason %d", t, d.Seq, d.Why)
		}
	}
}

// takes checks an update that takes effect.
func (c *court) takes(t *term, ordinal uint64, u *wire.Update) {
	key := check.UpdateKey{Client: u.Client, Seq: u.Seq}
	if before := c.executed[key]; before != 0 {
		c.y.fail("%s executes update %d of a client in ordinals %d and %d", t, u.Seq, before, ordinal)
	}
	c.executed[key] = ordinal
	change := t.reign.ended.Decided != 0 && bytes.Equal(u.Payload, c.y.decided(t.reign.ended.Change).payload)
	own := t.reign.Cluster.NoReplicaUpdates &&
		slices.ContainsFunc(t.reign.sites, func(s *site) bool { return s.permanent() == u.Client })
	if string(u.Payload) == host.Filler || change || own {
		c.y.fail("%s delivers a replica-internal update to the application in ordinal %d", t, ordinal)
	}
	c.y.clients.executed(key)
	if c.y.plan.executed != nil {
		c.y.plan.executed(u)
	}
}

// jumped checks the state that a replica goes on with, and had something else before.
func (c *court) jumped(t *term) {
	if c.y.anew != nil {
		c.y.anew.jumped(t)
		return
	}
	switch app := &t.site.app; {
	case app.Ordinal > uint64(len(c.ordinals)) || c.ordinals[app.Ordinal-1].chain != app.Chain:
		c.y.fail("%s resumes with a state of ordinal %d that no correct replica had", t, app.Ordinal)
	case app.Previous.Ordinal > app.Ordinal:
		c.y.fail("%s goes back from ordinal %d to %d", t, app.Previous.Ordinal, app.Ordinal)
	}
	for key, p := range c.held {
		if p.by == t.site && c.executed[key] != 0 { // it is in the state
			c.meets(t, key, p)
		}
	}
}

// settles is how long it may take after the storm, or after an epoch began later, until every member is in the last
// epoch and executes what it is given.
const settles = 30 * time.Second

// look sees whether every member is where it should be, and ends the dynasty when all is well.
func (y *dynasty) look() {
	if y.over { // followers read for the last time
		return
	}
	c := &y.court
	took := y.now.Sub(c.moved)
	if took > settles {
		y.fail("%v after the fault phase: %s", took, y.missing())
		return
	}
	y.after(50*time.Millisecond, y.look)
	if y.absent() != "" {
		c.held = nil
		return
	}
	if y.turns.taken {
		y.turns.taken = false
		y.note("the cluster has recovered")
	}
	if !y.content() || c.held == nil && y.missing() != "" || !c.works() {
		return
	}
	y.report.Slowest = max(y.report.Slowest, took)
	c.held = nil
	y.over = !y.turn()
}

// absent is who does not take part yet in the last epoch; empty if all do.
func (y *dynasty) absent() string {
	for _, s := range y.newest.sites {
		switch t := s.term; {
		case s.gone: // it was lost for good
		case s.cleaned:
			return s.standing() + " has no new key"
		case s.liar():
		case t == nil || t.reign != y.newest || t.waits:
			return s.standing() + " is not in the last epoch"
		}
	}
	return ""
}

// missing is what is not well yet; empty if nothing is.
func (y *dynasty) missing() string {
	if who := y.absent(); who != "" {
		return who
	}
	for _, s := range y.newest.sites {
		if !s.liar() && !s.gone && s.app.Ordinal != uint64(len(y.court.ordinals)) {
			return s.standing() + " lacks ordinals that others have executed"
		}
	}
	if n := y.clients.waiting(); n > 0 {
		return "clients wait for updates"
	}
	return ""
}

// askers are the clients of a dynasty. Each has a few updates under way, and brings them to one replica after the other
// until one is executed.
type askers struct {
	all  [3]asker
	turn int
	done []wire.Update // the last that were executed
}

// asker is one client.
type asker struct {
	last uint64
	open []*asked
}

// asked is an update under way.
type asked struct {
	update wire.Update
	at     clock.Instant // when it was submitted last
}

func (a *askers) find(key check.UpdateKey) (client *asker, at int) {
	for i := range a.all {
		for k, u := range a.all[i].open {
			if u.update.Client == key.Client && u.update.Seq == key.Seq {
				return &a.all[i], k
			}
		}
	}
	return nil, 0
}

func (a *askers) awaits(key check.UpdateKey) bool {
	c, _ := a.find(key)
	return c != nil
}

func (a *askers) waiting() (count int) {
	for i := range a.all {
		count += len(a.all[i].open)
	}
	return count
}

func (a *askers) executed(key check.UpdateKey) {
	if c, at := a.find(key); c != nil {
		a.done = append(a.done[max(0, len(a.done)-15):], c.open[at].update)
		c.open = append(c.open[:at:at], c.open[at+1:]...)
	}
}

// submit lets a client submit an update, or one that it submitted before again.
func (y *dynasty) submit() {
	y.after(kernel.Span(y.rng, 0, 2*y.plan.pause), y.submit)
	a := &y.clients
	a.turn++
	i := a.turn % len(a.all)
	c := &a.all[i]
	s := y.sites[y.rng.IntN(len(y.sites))]
	if s.term == nil || s.liar() {
		return
	}
	if n := len(a.done); n > 0 && y.rng.IntN(4) == 0 { // its client has not heard the result
		s.submit(a.done[y.rng.IntN(n)])
		return
	}
	if len(c.open) < 3 && (y.storm() || !y.content() || y.turns.taken) {
		if c.last++; c.last == 1 {
			c.last = uint64(y.calendar()) / 1000 // as those of real clients
		}
		c.open = append(c.open, &asked{wire.Update{Client: kernel.ClientID(i), Seq: c.last,
			Payload: kernel.Payload(y.rng, 100)}, y.now})
		y.report.Updates++
		y.report.Accepted++
		s.submit(c.open[len(c.open)-1].update)
		return
	}
	for _, u := range c.open {
		if y.now.Sub(u.at) > 300*time.Millisecond {
			u.at = y.now
			s.submit(u.update)
			return
		}
	}
}
