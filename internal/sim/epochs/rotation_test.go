package epochs

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
	"github.com/primebft/prime/internal/sim/simtest"
)

// TestRotationWithBareQuorum runs exactly a quorum. One member leaves first by its own key rotation, and crashes before
// it has a log in the next epoch. It then loads no state until its peers arrive there, so they must not wait for that.
func TestRotationWithBareQuorum(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for _, x := range []struct {
		k         int
		stateless bool // the member also loses its checkpoints
	}{{0, false}, {0, true}, {1, false}, {1, true}} {
		t.Run(fmt.Sprintf("k=%d,stateless=%t", x.k, x.stateless), func(t *testing.T) {
			a := prunedCluster(0, func(a *absence) bool { return a.plan.first.K == x.k && a.plan.byzantine == 0 })
			a.pruned, a.plan.crashOneIn = false, math.MaxInt // only the script crashes a machine
			e := a.newest
			running := a.correctMachines()[:e.Group.Quorum()]
			others := slices.DeleteFunc(slices.Clone(e.machines), func(m *machine) bool {
				return slices.Contains(running, m)
			})
			a.play(script{
				func() { a.stop(others...) },
				func() { a.finishRotationUnheard(running[0], running) },
				func() { a.crashWhileLeaving(running[0]) },
				func() { running[0].Checkpoints.Remove(func(*driver.Checkpoint) bool { return x.stateless }) },
				a.settle, a.startAbsent,
			})
			if a.Violation != nil || a.report.Renewed != 1 {
				t.Errorf("%d keys were rotated, want 1: %+v", a.report.Renewed, a.Violation)
			}
		})
	}
}

// finishRotationUnheard rotates the key of m until the running machines have finished the epoch. Meanwhile they get no
// report from m.
func (a *absence) finishRotationUnheard(m *machine, running []*machine) {
	a.requestCuts = []kernel.Cut{{From: a.Now, Until: clock.Never, Side: group.Set(0).With(m.Number)}}
	m.keys = append(m.keys, m.deriveKey(len(m.keys)))
	a.proposeKey(m, a.newest)
	a.await("the end of the epoch", func() bool {
		return !slices.ContainsFunc(running, func(m *machine) bool { return !m.replica.status.over })
	})
	a.requestCuts = nil
}

// crashWhileLeaving restarts m just after it has stored the change that ends its epoch.
func (a *absence) crashWhileLeaving(m *machine) {
	next := a.epochWith(m.dir.ending.Change)
	m.Stop()
	m.extend(next, next.document)
	a.restart(m)
	if r := m.replica; r.epoch != next || r.startup.check != membership.FullCheck {
		a.Fatalf("%s does not wait for its peers in the next epoch", r)
	}
}
