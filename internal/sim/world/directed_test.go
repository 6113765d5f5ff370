package world

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/kernel"
)

// Worlds in which replicas fall just where worlds that are drawn hardly ever let them fall.

// directed is a world of six durable replicas, of which one may be faulty and another one away. The first leader
// crashes if crash is not 0.
func directed(t *testing.T, seed uint64, crash time.Duration) *world {
	t.Helper()
	return directedUnder(t, 0, seed, crash)
}

// directedUnder is directed with other rules than the newest.
func directedUnder(t *testing.T, rules int, seed uint64, crash time.Duration) *world {
	t.Helper()
	p := quietPlan(1, 1)
	p.stormEnd = clock.Instant(time.Second)
	for i := range p.work.submissions {
		s := &p.work.submissions[i]
		s.at, s.to = clock.Instant(5+10*i)*clock.Instant(time.Millisecond), group.FromIndex(1+i%5)
	}
	p.disks = make([]diskPlan, p.group.N())
	for i := range p.disks {
		p.disks[i] = diskPlan{write: time.Millisecond, torn: 1}
	}
	if crash > 0 {
		p.replicas[0].crash = clock.Instant(crash)
	}
	o := chain()
	o.Seed, o.Rules = seed, rules
	w, err := newWorld(&o, p, newReplica)
	if err != nil {
		t.Fatal(err)
	}
	return w
}

// falls lets a replica fall once, after the first input after which something holds, and start again later.
func (w *world) falls(id group.ID, back time.Duration, when func() bool) {
	d := &w.plan.disks[id.Index()]
	d.points = append(d.points, point{when: when, written: true, back: back})
}

// goesWell runs the world and expects that it ends well, after so many restarts.
func (w *world) goesWell(t *testing.T, restarts int) Report {
	t.Helper()
	w.run()
	r := w.report()
	if r.Violation != nil {
		t.Errorf("at %v: %s", r.Violation.At, r.Violation.What)
	} else if r.Restarts != restarts || !r.Converged {
		t.Errorf("%d restarts, want %d; converged %v", r.Restarts, restarts, r.Converged)
	}
	return r
}

// TestFallsBeforeItSigns: a leader whose proposal is in its log, and was never signed, does not make another one for
// the same ordinal, whatever it has learnt since.
//
//make:test-slow
func TestFallsBeforeItSigns(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	// Whether the leader has a reason to propose again before its own proposal returns depends on the timing.
	for seed := range uint64(6) {
		crashBeforeSigning(t, seed+1)
	}
}

// crashBeforeSigning runs the scenario of TestFallsBeforeItSigns with one seed.
func crashBeforeSigning(t *testing.T, seed uint64) {
	w := directedUnder(t, feature.Offers.Since()-1, seed, 0) // under the newest, a leader that falls gives up its view
	leader := w.nodes[0]
	var heard, proposed []uint64 // how many summaries of each replica it has, now and when it decided on its last proposal
	var commit *host.Write
	w.falls(leader.ID, downFor, func() bool {
		d := leader.disk
		begun := leader.Writing != commit && leader.Writing != nil // with everything before this input
		holds := begun && slices.ContainsFunc(d.owed, proposes) && !slices.Equal(heard, proposed)
		commit, heard = leader.Writing, leader.status().Heard
		if len(d.owed) > 0 && proposes(d.owed[len(d.owed)-1]) {
			proposed = heard
		}
		return holds && w.now > clock.Instant(50*time.Millisecond)
	})
	w.goesWell(t, 1)
}

// proposes reports whether a proposal came of a step.
func proposes(o owed) bool {
	return slices.ContainsFunc(o.out.Sends, func(s effect.Send) bool { return s.Msg.Kind() == wire.KindPrePrepare })
}

// TestFallsBetweenViews: replicas that fall in the middle of a view change still know what they have committed to when
// they report for the next one, and have the proposals that are bound.
func TestFallsBetweenViews(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	const crash, changed = 60 * time.Millisecond, clock.Instant(115 * time.Millisecond) // by then all have left view 1
	// Nothing is ordered at the end of view 1.
	uncommitted := func(w *world) {
		w.plan.net.Targets = []kernel.Target{{Kind: wire.KindCommit, To: w.plan.group.All(), Chance: 1,
			From: clock.Instant(40 * time.Millisecond), Until: changed}}
	}
	t.Run("replay", func(t *testing.T) {
		w := directed(t, 1, crash)
		committed := func() bool { return w.views.by[2].committed == 2 }
		w.falls(2, 500*time.Millisecond, committed) // the second leader, for long
		w.falls(3, downFor, committed)
		if r := w.goesWell(t, 2); r.Views != 3 {
			t.Errorf("view %d at last, want 3", r.Views)
		}
	})
	t.Run("prepared", func(t *testing.T) {
		w := directed(t, 1, crash)
		uncommitted(w)
		reported := func() bool { return w.views.by[2].reported == 2 }
		w.falls(2, 500*time.Millisecond, reported)
		w.falls(3, downFor, reported)
		if r := w.goesWell(t, 2); r.Views != 3 || r.Rebound == 0 {
			t.Errorf("view %d at last, want 3; %d ordinals were bound", r.Views, r.Rebound)
		}
	})
	// r3 hears of the change to view 2 late, and has messages of that view by then.
	t.Run("early", func(t *testing.T) {
		w := directedUnder(t, feature.Offers.Since()-1, 4, crash) // replicas have twins
		for _, kind := range []wire.Kind{wire.KindNewLeader, wire.KindNewLeaderProof} {
			w.plan.net.Targets = append(w.plan.net.Targets, kernel.Target{Kind: kind, To: group.SetOf(3), Chance: 1,
				Until: changed})
		}
		w.falls(3, downFor, func() bool { return w.views.by[3].reported == 2 && w.now > changed-clock.Instant(downFor) })
		w.falls(3, downFor, func() bool {
			if n := w.nodes[2]; w.violation == nil && len(n.ends) > 0 {
				if err := w.setup.Rules.Same(n.core().(*core.Replica), n.disk.twin.core); err != nil {
					w.fail("r3 does not remember what is in its log: %v", err)
				}
			}
			return false
		})
		w.goesWell(t, 1)
	})
	t.Run("everybody", func(t *testing.T) {
		w := directed(t, 1, crash)
		uncommitted(w)
		for _, id := range []group.ID{2, 3, 4, 5, 6} {
			w.falls(id, downFor, func() bool { return w.views.by[id.Index()].reported == 2 })
		}
		if r := w.goesWell(t, 5); r.Views != 2 || r.Rebound == 0 {
			t.Errorf("view %d at last, want 2; %d ordinals were bound", r.Views, r.Rebound)
		}
	})
}
