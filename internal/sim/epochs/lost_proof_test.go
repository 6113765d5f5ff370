package epochs

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/sim/simtest"
)

// Values of cluster.Machine.FailOneIn.
const (
	checkpointsFail    = 1
	checkpointsSucceed = -1
)

// TestLostProofOfLastCheckpoint restarts a replica that has failed to write the last checkpoint, and has stored that a
// quorum has it. The proof had not reached its WAL, and no peer sends it again. Two removed replicas wait for this one,
// and so keep it connected to a quorum of the old epoch.
func TestLostProofOfLastCheckpoint(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for name, c := range map[string]struct {
		afterwards int  // applies after the first failed write of the restarted replica
		stored     bool // it has the checkpoint when it leaves the epoch
	}{
		"it writes the checkpoint again": {checkpointsSucceed, true},
		"it follows its peers":           {checkpointsFail, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := prunedCluster(0, func(a *absence) bool { return a.plan.first.K == 0 && a.plan.byzantine == 0 })
			a.plan.crashOneIn, a.plan.net.Loss, a.plan.net.Hiccup = math.MaxInt, 0, 0
			a.plan.look = 200 * time.Millisecond
			for _, m := range a.machines {
				m.FailOneIn = checkpointsSucceed
			}
			e, m, stored := a.newest, a.newest.machines[0], false
			a.play(script{func() { a.loseProof(m) }, func() {
				m.FailOneIn = c.afterwards
				a.runUntil("the replica to leave its epoch", func() bool { return m.running != e })
				m.FailOneIn, stored = checkpointsSucceed, m.Checkpoints.Has(e.ended.Cut)
			}, a.settle})
			if a.Violation != nil || stored != c.stored {
				t.Errorf("it has the last checkpoint: %v, want %v; violation: %+v", stored, c.stored, a.Violation)
			}
		})
	}
}

// loseProof replaces the last two of four members by a new one. The checkpoints of m fail, and it crashes as soon as
// it has stored that a quorum has the last one.
func (a *absence) loseProof(m *machine) {
	c := a.newest.Cluster
	c.F, c.K, c.Replicas = 0, 1, append(slices.Clone(c.Replicas[:2]), a.addMachine(false).asMember(3))
	next := a.signOrdinary(c)
	m.FailOneIn = checkpointsFail
	a.submitChange(change.Signed, next)
	a.runUntil("a quorum to have the last checkpoint", func() bool { return m.dir.ending.Agreed })
	a.crash(m, 0)
	a.await("the restart", func() bool { return m.activeIn(next.before) })
	a.advance(100 * time.Millisecond)
	if r := m.replica; r == nil || !r.Host.Ending().Agreed || r.Host.Core().Status().Stable >= r.Host.Ending().Cut {
		a.Fatalf("the crash did not lose the proof: %s", m.describe())
	}
}

// runUntil is await, but stops directly after the event that makes done true.
func (a *absence) runUntil(what string, done func() bool) {
	deadline := a.Now.Add(10 * time.Second)
	a.Run(func() bool { return done() || a.Now > deadline })
	if !done() {
		a.Fatalf("timed out waiting for %s", what)
	}
}
