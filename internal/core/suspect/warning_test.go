package suspect

import (
	"testing"

	"github.com/primebft/prime/internal/proto/wire"
)

// A replica warns as soon as the leader has used half of its allowance, and until the end of the next window.
func TestWarningPrecedesSuspicion(t *testing.T) {
	t.Parallel()
	for _, warns := range []bool{false, true} {
		m := timing(t)
		m.cfg.Warns = warns
		for _, step := range []struct {
			lasts, turnaround int
			want              bool
		}{{270, 30, false}, {60, 30, true}, {19000, 2, true}, {1000, 2, false}} {
			m.lead(step.lasts, step.turnaround)
			if _, _, limit := m.Turnaround(); (m.reported&1 == 1) != (warns && step.want) || m.reported > limit {
				t.Errorf("warnings %v: the report after %d ms is %v", warns, m.now, m.reported)
			}
		}
	}
}

// Byzantine replicas alone cannot warn the leader, and cannot hide the warnings of f+k+1 others.
func TestWarningNeedsEnoughReplicas(t *testing.T) {
	t.Parallel()
	s := watching(1, 1)
	s.cfg.Warns = true
	for id := 1; id <= 3; id++ {
		if s.Warned() {
			t.Errorf("%d warnings suffice", id-1)
		}
		s.OnTurnaround(from(id, &wire.Turnaround{View: 1, Number: 1, Nanos: 1001}))
	}
	if !s.Warned() {
		t.Error("three warnings do not suffice")
	}
}
