package world

import (
	"math/rand/v2"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/kernel"
)

// TestMixtures draws plans without running them. Every node.toml must be one that config accepts, and each combination
// that the option exists for must be common.
func TestMixtures(t *testing.T) {
	t.Parallel()
	const plans = 100
	count := map[string]int{}
	for seed := uint64(1); seed <= plans; seed++ {
		p := draw(seed)
		p.rules = rules.Newest
		drawMixture(rand.New(rand.NewPCG(seed, 50)), p, &Options{})
		durable, pinged, apps := map[bool]bool{}, map[bool]bool{}, map[appKind]bool{}
		for id := range p.group.All().All() {
			r := &p.replicas[id.Index()]
			r.node.ID = int(id)
			if err := r.node.Validate(); err != nil {
				t.Errorf("seed %d, %s: %v", seed, id, err)
			}
			if p.correct(id) {
				durable[p.durable(id)], pinged[r.node.Suspect.Ping > 0], apps[r.app] = true, true, true
			}
		}
		for what, has := range map[string]bool{
			"both storage modes": len(durable) == 2, "ping = 0s at some replicas": len(pinged) == 2,
			"applications with and without snapshots": apps[withSnapshots] && len(apps) > 1,
			"uneven timers": p.uneven, "even timers": !p.uneven, "replicas_submit = false": p.noReplicaUpdates,
		} {
			n := count[what]
			if has {
				n++
			}
			count[what] = n
		}
	}
	for what, n := range count {
		if n < plans/20 {
			t.Errorf("%d of %d plans have %s", n, plans, what)
		}
	}
}

// TestApplicationWithoutSnapshots: a replica whose application cannot follow a checkpoint is no violation.
func TestApplicationWithoutSnapshots(t *testing.T) {
	t.Parallel()
	p := quietPlan(1, 0)
	p.limits.CheckpointOrdinals, p.limits.History, p.limits.OrdinalWindow = 2, 1, 1
	p.net.Cuts = []kernel.Cut{{Until: p.stormEnd, Side: group.SetOf(4), Lost: true}}
	echo := func(int) app.Application { return app.Func(func(r app.Record) []byte { return r.Payload }) }
	w, err := newWorld(&Options{Seed: 1, App: echo}, p, nil)
	if err != nil {
		t.Fatal(err)
	}
	if w.run(); w.violation != nil {
		t.Fatal(w.violation.What)
	}
	for _, n := range w.nodes {
		if n.App.Failed != (n.ID == 4) {
			t.Errorf("the application of %s has failed: %v", n.ID, n.App.Failed)
		}
	}
}
