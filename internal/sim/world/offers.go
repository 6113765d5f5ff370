package world

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/widearea"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/attack"
	"github.com/primebft/prime/internal/sim/kernel"
)

// What worlds have whose rules let proposals name offers, and leave before they are durable.

// floodBytes returns the most bytes of offers with which a proposal must be flooded, or -1 if none must be.
func (p *plan) floodBytes() int {
	for i := range p.replicas {
		if p.pacing.Flood == 0 && feature.Offers.In(p.rules) && widearea.Timers(p.replicas[i].timing.Propose) {
			return -1
		}
	}
	return p.pacing.Flood
}

// drawOffers decides how much may be named and flooded, and lets some attackers misuse that. In a fifth of the worlds
// no request is small enough, so all go the way of six.
func drawOffers(rng *rand.Rand, p *plan) {
	p.limits.NamedBytes = kernel.Choose(rng, 1, 1500, 4<<10, 32<<10, 0)
	p.pacing = core.Pacing{Flood: kernel.Choose(rng, 1, 1, 600, 1<<20), Named: 1 << 20}
	if p.limits.NamedBytes == 1 {
		return
	}
	var fit []string
	for _, b := range attack.Behaviours() {
		if b.Rules != 0 && b.Rules <= p.rules {
			fit = append(fit, b.Name)
		}
	}
	for i := range p.replicas {
		r := &p.replicas[i]
		if len(r.attacks) == 0 || rng.IntN(2) == 0 {
			continue
		}
		r.attacks = []string{kernel.Choose(rng, fit...)}
		if second := kernel.Choose(rng, "", "", "agree", "hide", "propose-to-one",
			kernel.Choose(rng, fit...)); second != "" &&
			second != r.attacks[0] {
			r.attacks = append(r.attacks, second)
		}
		if first := &p.replicas[p.group.Leader(1).Index()]; p.judged && len(first.attacks) == 0 && rng.IntN(2) == 0 {
			*first, *r = *r, *first
		}
	}
	if p.judged {
		p.setLimits()
	}
}

// ambush is a loss of power right after a message has left, when disks have least of what led to it.
type ambush struct {
	kind wire.Kind
	left int           // messages of that kind that durable replicas send before
	all  bool          // all machines lose their power, and not only the sender's
	away time.Duration // until they are back
}

// drawAmbushes makes disks very different, lets some replicas end in order, and lays ambushes.
func drawAmbushes(rng *rand.Rand, p *plan) {
	for i := range p.disks {
		d := &p.disks[i]
		if rng.IntN(3) == 0 {
			d.write = kernel.Choose(rng, 0, 10*time.Millisecond)
		}
		for k := range d.falls {
			d.falls[k].orderly = !d.falls[k].full && rng.IntN(4) == 0
		}
	}
	for range rng.IntN(4) {
		p.ambushes = append(p.ambushes,
			ambush{kind: kernel.Choose(rng, wire.KindPrePrepare, wire.KindPrepare, wire.KindPrepare,
				wire.KindCommit), left: rng.IntN(kernel.Choose(rng, 4, 16, 64)), all: rng.IntN(2) == 0,
				away: kernel.Span(rng, 0, kernel.Choose(rng, time.Millisecond, 50*time.Millisecond))})
	}
}

// ambush counts a message that leaves a node, and lets the power fail if the next ambush waits for it.
func (w *world) ambush(n *node, kind wire.Kind, departs clock.Instant) {
	p := w.plan
	if len(p.ambushes) == 0 || n.disk == nil || kind != p.ambushes[0].kind {
		return
	}
	a := &p.ambushes[0]
	if a.left--; a.left >= 0 {
		return
	}
	p.ambushes = p.ambushes[1:]
	f := fall{at: departs + group.MaxReplicas, power: true} // its copies leave a nanosecond after each other
	if f.back = f.at.Add(a.away + 1); f.back >= p.stormEnd {
		return
	}
	for _, other := range w.nodes {
		if d := &p.disks[other.ID.Index()]; other.disk != nil && other.live() && (a.all || other == n) {
			d.falls = append(slices.Clip(d.falls), f)
			w.planFall(other.ID, f)
		}
	}
}
