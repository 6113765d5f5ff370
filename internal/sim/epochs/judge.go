package epochs

import (
	"bytes"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/check"
)

// court holds a dynasty to what its users and operators expect: one stream over all epochs, in which every update of a
// client is once; one end of each epoch, which a quorum has voted for; and after the storm a cluster that works, with
// all its members in it.
type court struct {
	y        *dynasty
	redeemed func(key check.UpdateKey, took time.Duration) // of a test; nil: none looks
	moved    clock.Instant                                 // when the storm ended, or the last epoch began after that
	held     map[check.UpdateKey]*pledge                   // with which each member shows that the cluster works
	heldIn   *reign                                        // the epoch in which works submitted them
}

// seen looks at what a correct replica says of itself and of others.
func (c *court) seen(t *term, out *host.Output) {
	y := c.y
	for i := range out.Refused {
		r := &out.Refused[i]
		if r.Why == effect.Expired && y.clients.awaits(check.UpdateKey{Client: r.Client, Seq: r.Seq}) {
			y.Fatalf("%s rejects an update as expired that no replica has executed", t)
		}
	}
}

// ends checks how a correct replica says that its epoch ends.
func (c *court) ends(t *term, e host.Ending) {
	r, known := t.reign, &t.reign.ended
	if known.Decided == 0 {
		next := c.y.decided(e.Change)
		if next == nil || next.before != r {
			c.y.Fatalf("%s ends its epoch by a reconfiguration without a quorum of votes", t)
			return
		}
		c.y.Logf("%s: %s ends: change %x is decided by ordinal %d", t.site, t, e.Change[:4], e.Decided)
		*known = e
	}
	if e.Cut != 0 && known.Cut == 0 {
		c.y.Logf("%s: %s ends after ordinal %d", t.site, t, e.Cut)
		known.Cut = e.Cut
	}
	if e.Change != known.Change || e.Cut != 0 && e.Cut != known.Cut {
		c.y.Fatalf("%s ends after ordinal %d by change %x, others after %d by %x", t, e.Cut, e.Change[:4], known.Cut,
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
func (c *court) executes(t *term, e *effect.Delivery, first bool) {
	y, r := c.y, t.reign
	if e.Jump != nil {
		for key, p := range c.held {
			if p.by == t.site && r.History.Executed(key) { // the checkpoint includes it
				c.meets(t, key, p)
			}
		}
		return
	}
	if r.History.Discards(r.Epoch, e.Ordinal) {
		return
	}
	c.redeem(t, e)
	if cut := r.ended.Cut; cut != 0 && e.Ordinal > cut {
		y.Fatalf("%s executes ordinal %d, and its epoch has ended after %d", t, e.Ordinal, cut)
	}
	if !first {
		return
	}
	if d := r.ended.Decided; d == e.Ordinal {
		if next := y.decided(r.ended.Change); next != nil && e.Time > next.document.Change.Until.UnixNano() {
			y.Fatalf("%s ends its epoch by a reconfiguration certificate that was ordered too late", t)
		}
	}
	for i := range e.Updates {
		c.takes(t, e.Ordinal, &e.Updates[i])
	}
	for i := range e.Dropped {
		d := &e.Dropped[i]
		if d.Why != effect.Duplicate && y.clients.awaits(check.UpdateKey{Client: d.Client, Seq: d.Seq}) {
			y.Fatalf("%s executes update %d of a client without effect, for reason %d", t, d.Seq, d.Why)
		}
	}
}

// takes checks an update that takes effect.
func (c *court) takes(t *term, ordinal uint64, u *wire.Update) {
	change := t.reign.ended.Decided != 0 && bytes.Equal(u.Payload, c.y.decided(t.reign.ended.Change).payload)
	own := t.reign.Cluster.NoReplicaUpdates &&
		slices.ContainsFunc(t.reign.sites, func(s *site) bool { return s.permanent() == u.Client })
	if string(u.Payload) == host.Filler || change || own {
		c.y.Fatalf("%s delivers a replica-internal update to the application in ordinal %d", t, ordinal)
	}
	c.y.clients.executed(check.KeyOf(u))
	if c.y.plan.executed != nil {
		c.y.plan.executed(u)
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
	took := y.Now.Sub(c.moved)
	if took > settles {
		y.Fatalf("%v after the fault phase: %s", took, y.missing())
		return
	}
	y.After(50*time.Millisecond, y.look)
	if y.absent() != "" {
		c.held = nil
		return
	}
	if y.turns.taken {
		y.turns.taken = false
		y.Logf("the cluster has recovered")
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
		case s.Byzantine():
		case !s.Available() || t.reign != y.newest || t.Passive:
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
		if !s.Byzantine() && !s.gone && s.App.Ordinal != y.newest.History.Len() {
			return s.standing() + " lacks ordinals that others have executed"
		}
	}
	if n := y.clients.waiting(); n > 0 {
		return "clients wait for updates"
	}
	return ""
}
