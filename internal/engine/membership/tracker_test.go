package membership

import (
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// TestPhaseTransitions checks every cell of the table in the comment of phase.after.
func TestPhaseTransitions(t *testing.T) {
	t.Parallel()
	for e, row := range [][4]phase{
		recheckStarting:    {phaseCurrent, phaseCurrent, phaseEnded, phaseEnded},
		recheck:            {phaseCurrent, phaseCurrent, phaseCurrent, phaseCurrent},
		claimDismissed:     {phaseCurrent, phaseExamining, phaseEnded, phaseConfirmed},
		claimUnproven:      {phaseCurrent, phaseExamining, phaseEnded, phaseConfirmed},
		evidencePending:    {phaseExamining, phaseExamining, phaseEnded, phaseConfirmed},
		endProven:          {phaseEnded, phaseEnded, phaseEnded, phaseConfirmed},
		successorConfirmed: {phaseConfirmed, phaseConfirmed, phaseConfirmed, phaseConfirmed},
	} {
		for from, want := range row {
			if got := phase(from).after(event(e)); got != want {
				t.Errorf("phase %d after event %d is %d, want %d", from, e, got, want)
			}
		}
	}
}

// skipRecorder supports no write but Skip.
type skipRecorder struct {
	Changes
	skipped *reconfig.Document
}

func (s *skipRecorder) Skip(_ *config.Cluster, to *reconfig.Document, _ uint64) { s.skipped = to }

// TestStoreChecksRollback checks that store does not rely on the route to refuse a plan.
func TestStoreChecksRollback(t *testing.T) {
	t.Parallel()
	target := &reconfig.Document{}
	for at, want := range map[Progress]*reconfig.Document{
		{Executed: 10}:                  target,
		{Executed: 11}:                  nil,
		{Executed: 10, Replaying: true}: nil,
	} {
		disk := &skipRecorder{}
		m := &Member{observer: &observer{cfg: Config{Changes: disk}, self: Self{Progress: at}}}
		got := m.store(&followPlan{route: routeSkip, changes: []*reconfig.Document{target}, lastKept: 10})
		if got != want || disk.skipped != want {
			t.Errorf("at %+v: follows %v and stores %v, want %v", at, got != nil, disk.skipped != nil, want != nil)
		}
	}
}
