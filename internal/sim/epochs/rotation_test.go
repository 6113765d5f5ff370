package epochs

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/ops/change"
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
				func() {
					m := running[0]
					m.keys = append(m.keys, m.deriveKey(len(m.keys)))
					a.proposeKey(m, e)
					a.finishUnheard(m, running)
				},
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

// finishUnheard waits until the running machines have finished the epoch. Meanwhile they get no report from m.
func (a *absence) finishUnheard(m *machine, running []*machine) {
	a.requestCuts = []kernel.Cut{{From: a.Now, Until: clock.Never, Side: group.Set(0).With(m.Number)}}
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

// TestRescueAwaitsReleasedSurvivor loses the quorum between two epochs. One survivor has restarted in the next epoch,
// where its start cannot finish. The other must be released from the ended epoch, and continue with it.
func TestRescueAwaitsReleasedSurvivor(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	a := prunedCluster(0, func(a *absence) bool { return a.plan.first.K == 0 })
	a.pruned, a.plan.crashOneIn = false, math.MaxInt
	e, m := a.newest, a.correctMachines()
	a.play(script{
		m[3].destroy,
		func() { a.submitChange(change.Signed, a.signOrdinary(e.Cluster)) },
		func() { a.finishUnheard(m[2], m[:3]) }, // so m[1] cannot leave by itself
		m[2].destroy,
		func() { a.crashWhileLeaving(m[0]) },
		func() { a.rescue(e, []*machine{m[1], m[0]}) },
	})
	if a.Violation != nil || a.newest.Forced == nil || !m[1].activeIn(a.newest) {
		t.Errorf("the cluster did not continue with the released survivor: %+v", a.Violation)
	}
}

// TestRescueFromRestartedSurvivor has one survivor, which has restarted in the next epoch before it had a log there.
func TestRescueFromRestartedSurvivor(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	a := prunedCluster(0, func(a *absence) bool { return a.plan.first.K == 0 })
	a.pruned, a.plan.crashOneIn = false, math.MaxInt
	e, m := a.newest, a.correctMachines()
	a.play(script{
		m[3].destroy,
		func() { a.submitChange(change.Signed, a.signOrdinary(e.Cluster)) },
		func() { a.finishUnheard(m[2], m[:3]) },
		m[1].destroy, m[2].destroy,
		func() { a.crashWhileLeaving(m[0]) },
		func() { a.rescue(e, m[:1]) },
	})
	if a.Violation != nil || a.newest.Forced == nil || !m[0].activeIn(a.newest) {
		t.Errorf("the cluster did not continue with the survivor: %+v", a.Violation)
	}
}
