package epochs

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sim/simtest"
)

// signForced signs a forced change with f = 1, from the checkpoint for which the first survivor was sealed.
func (s *simulation) signForced(t *testing.T, left []*machine) *epoch {
	t.Helper()
	at, _ := left[0].replica.seal()
	if at == nil {
		t.Fatal("the survivor has no checkpoint")
	}
	f := forced{members: left, leastF: 1}
	f.from.Ordinal, f.from.Digest = at.Ordinal, [32]byte(at.Digest)
	return s.forcedEpoch(s.newest, f)
}

// TestCompletionReplacesWitnesses gives a forced reconfiguration to only one of two survivors. The other must follow.
func TestCompletionReplacesWitnesses(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	s := stableCluster(0, 0)
	s.After(time.Second, func() { s.machines[0].submitOwn([]byte("update")) })
	s.After(2*time.Second, func() {
		for _, m := range s.machines[2:] {
			m.destroy()
		}
	})
	s.After(2*time.Second, func() { s.machines[0].replica.seal() })
	s.After(3*time.Second, func() {
		s.submitForced(s.signForced(t, s.machines[:2]), forced{survivors: s.machines[:1]})
	})
	s.After(5*time.Second, s.stabilize)
	s.run()
	if report := s.result(); report.Violation != nil || report.Epochs != 1 || report.Followed != 1 {
		t.Errorf("%d epochs have ended, and %d replicas followed, want 1 and 1: %+v", report.Epochs, report.Followed,
			report.Violation)
	}
}

// TestSurvivorWithEmptyLog restarts a survivor with an empty log, after most of its peers are lost.
// The operators must remove it, and the others must continue.
func TestSurvivorWithEmptyLog(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	var trace strings.Builder
	s := stableCluster(0, 0)
	s.Trace = &trace
	s.After(0, func() { s.crash(s.machines[2], 2100*time.Millisecond) })
	s.After(time.Second, func() { s.machines[0].submitOwn([]byte("update")) })
	s.After(2*time.Second, func() {
		for _, m := range s.machines[3:] {
			m.destroy()
		}
		s.rescue(s.newest, slices.Clone(s.machines[:3]))
	})
	s.After(6*time.Second, s.stabilize)
	s.run()
	if report := s.result(); report.Violation != nil || report.Epochs != 1 {
		t.Fatalf("%d epochs have ended, want 1: %+v", report.Epochs, report.Violation)
	}
	if !strings.Contains(trace.String(), "cannot finish its start") {
		t.Errorf("the operators did not remove the survivor:\n%s", &trace)
	}
}

// TestAbandonedChangeWithoutQuorum lets a Byzantine replica show abandoned forced reconfigurations while the others
// lack a quorum, and so look for a later epoch. Seeds rarely have such an outage before the next epoch begins.
func TestAbandonedChangeWithoutQuorum(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	s := stableCluster(1, 0)
	for i := range 20 { // enough for a checkpoint
		s.After(time.Duration(i)*100*time.Millisecond, func() { s.machines[1].submitOwn([]byte("update")) })
	}
	s.After(3*time.Second, func() {
		s.abandonForced()
		for _, m := range s.machines[3:] {
			s.crash(m, 30*time.Second)
		}
	})
	s.After(40*time.Second, s.stabilize)
	s.run()
	if report := s.result(); report.Violation != nil || report.Epochs != 0 || len(s.epochs) != 3 {
		t.Errorf("%d of %d signed epochs have begun, want 0 of 2: %+v", report.Epochs, len(s.epochs)-1, report.Violation)
	}
}

// TestLostDisksWait restarts five or all six replicas with only their keys, which is more than seeds ever lose.
func TestLostDisksWait(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for _, survivors := range []int{0, 1} {
		s := stableCluster(0, 0)
		lost := s.machines[survivors:]
		s.After(time.Second, func() { s.machines[0].submitOwn([]byte("update")) })
		s.After(2*time.Second, func() {
			for _, m := range lost {
				m.Stop()
				s.wipe(m)
				m.dir.blank = true
				s.After(100*time.Millisecond, func() { s.restart(m) })
			}
		})
		s.After(20*time.Second, func() { s.over = true })
		if s.run(); s.Violation != nil {
			t.Fatalf("%d survivors: %s", survivors, s.Violation.What)
		}
		for _, m := range lost {
			if m.replica == nil || !m.replica.Passive {
				t.Errorf("%d survivors: %s does not wait", survivors, m)
			}
		}
	}
}

// TestSurvivorsExecuteAfterSigning lets the survivors execute an ordinal between the signing of a forced
// reconfiguration and its submission. They must refuse it, and the operators must create it again.
func TestSurvivorsExecuteAfterSigning(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	s := stableCluster(0, 0)
	left := slices.Clone(s.machines[:3])
	var first *epoch
	s.After(time.Second, func() { s.machines[0].submitOwn([]byte("update")) })
	s.After(2*time.Second, func() { left[0].replica.seal() })
	s.After(3*time.Second, func() {
		first = s.signForced(t, left)
		s.machines[0].submitOwn([]byte("late"))
	})
	s.After(4*time.Second, func() {
		for _, m := range s.machines[3:6] {
			m.destroy()
		}
		s.submitForced(first, forced{survivors: left, retry: func() { s.rescue(s.newest, left) }})
	})
	s.After(8*time.Second, s.stabilize)
	s.run()
	if report := s.result(); report.Violation != nil || report.Epochs != 1 {
		t.Fatalf("%d epochs have ended, want 1: %+v", report.Epochs, report.Violation)
	}
	if kept, signed := s.newest.document.Change.Survivors, first.document.Change.Survivors; kept.Ordinal <= signed.Newest {
		t.Errorf("the cluster continues after ordinal %d, and has lost the late update", kept.Ordinal)
	}
}

// TestMemberRestoresQuorum has a member that is no survivor start late, and complete a quorum. The operators must not
// force a change meanwhile, because the epoch could continue beside the next one.
func TestMemberRestoresQuorum(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	s := stableCluster(0, 0)
	s.After(time.Second, func() { s.machines[0].submitOwn([]byte("update")) })
	s.After(2*time.Second, func() {
		s.crash(s.machines[3], time.Second)
		for _, m := range s.machines[4:] {
			m.destroy()
		}
		s.rescue(s.newest, slices.Clone(s.machines[:3]))
	})
	s.After(10*time.Second, s.stabilize)
	s.run()
	if report := s.result(); report.Violation != nil || report.Epochs != 0 {
		t.Errorf("%d epochs have ended, want 0: %+v", report.Epochs, report.Violation)
	}
}

// TestOtherMemberIsStopped has a member that is no survivor stay down. The operators must stop it even if no survivor
// can be sealed, as here, where none has executed anything.
func TestOtherMemberIsStopped(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	s := stableCluster(0, 0)
	s.After(time.Second, func() {
		s.machines[3].Stop()
		for _, m := range s.machines[4:] {
			m.destroy()
		}
		s.rescue(s.newest, slices.Clone(s.machines[:3]))
	})
	s.After(10*time.Second, func() { s.over = true })
	if s.run(); s.Violation != nil || !s.machines[3].gone {
		t.Errorf("the operators have not stopped the member: %+v", s.Violation)
	}
}
