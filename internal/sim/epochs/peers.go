package epochs

import (
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/driver"
)

// What replicas of a dynasty say to each other, and what they ask.

func (t *term) Send(sends []effect.Send, signed []*wire.Envelope) {
	y := t.world
	for i, env := range signed {
		s := sends[i]
		y.spy.hears(t, env)
		if r := t.reign; r.Wire.Batches && env.Kind == wire.KindPreorderRequest && !t.site.lied(r) && !r.Accepts(t.ID, env) {
			y.fail("%s sends a request that its peers refuse", t)
		}
		for to := range s.To.All() {
			if to == t.ID {
				y.after(0, func() { t.Step(func(now clock.Instant) { t.Host.Own(now, env, s.Msg) }) })
				continue
			}
			other := t.reign.sites[to.Index()]
			for _, at := range y.network.Arrivals(nil, y.now, t.site.number, other.number, s.Class, y.storm()) {
				y.at(at, func() { y.arrive(t, other, env) })
			}
		}
	}
}

// arrive brings a message to a machine, whatever epoch that is in. Only what is of its own may pass.
func (y *dynasty) arrive(from *term, at *site, env *wire.Envelope) {
	t := at.term
	if t == nil || t.waits || from.cut {
		return
	}
	if t.reign != from.reign {
		if y.plan.bare && t.reign.next == from.reign && !from.Ended {
			y.after(time.Millisecond, func() { y.arrive(from, at, env) })
			return
		}
		y.report.Refused++
		// What nobody has signed comes over a link, and none joins two configurations.
		if env.Proof.Count > 0 && t.reign.Accepts(env.Sender, env) {
			y.fail("%s accepts a message of %s", t, from)
		}
		return
	}
	if from.site.lied(from.reign) && !t.reign.Accepts(from.ID, env) {
		return
	}
	t.Step(func(now clock.Instant) { t.Hear(now, env, from.ID) })
}

// reaches reports whether two machines can speak to each other now.
func (y *dynasty) reaches(a, b *site) bool {
	if !y.storm() {
		return true
	}
	_, there, _ := y.network.Blocked(y.now, a.number, b.number)
	_, back, _ := y.network.Blocked(y.now, b.number, a.number)
	return !there && !back
}

// connected is how many replicas of its epoch the replica is connected to, itself included.
func (t *term) connected() int { return t.linked().Len() + 1 }

// linked returns the connected peers.
func (t *term) linked() (peers group.Set) {
	for i, other := range t.reign.sites {
		if other != t.site && other.term != nil && other.term.reign == t.reign && t.world.reaches(t.site, other) {
			peers = peers.With(group.FromIndex(i))
		}
	}
	return peers
}

// settled notes a checkpoint that a quorum has, if there is one.
func (t *term) settled(stable *effect.Stable) {
	if s := t.site; stable != nil && (s.newest == nil || stable.Ordinal > s.newest.Ordinal) {
		s.newest = &driver.Checkpoint{Ordinal: stable.Ordinal, Digest: stable.Digest}
	}
}

func (t *term) Source(lacks *effect.Stable) (c *driver.Checkpoint, retry bool) {
	if c = t.find(lacks.Ordinal, lacks.Digest); c != nil {
		t.world.report.States++
	}
	return c, c == nil
}

// find is a checkpoint that another replica of the epoch has, and can be reached.
func (t *term) find(ordinal uint64, digest wire.Digest) *driver.Checkpoint {
	for _, other := range t.reign.sites {
		there := other.term != nil && other.term.reign == t.reign && t.world.reaches(t.site, other)
		if other == t.site || other.liar() || !there {
			continue
		}
		if c := other.states.Match(ordinal, digest); c != nil {
			return c
		}
	}
	return nil
}

// take puts a checkpoint of others on the disk, and goes on with it.
func (t *term) take(c *driver.Checkpoint) {
	t.world.report.States++
	if t.waits {
		t.site.newest, t.waits = c, false
	}
	t.Install(c)
}
