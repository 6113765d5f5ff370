package suspect

import (
	"testing"
	"time"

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

// A report that counts towards replacing the leader always warns it, also if the leader was never overdue. Otherwise,
// a Byzantine origin could aim its offers at fewer than f+k+1 replicas, whose warnings would not suffice.
func TestReportAboveTheLimitWarns(t *testing.T) {
	t.Parallel()
	for name, cause := range map[string]func(m *timed, long time.Duration){
		"late PONG": func(m *timed, long time.Duration) { m.measure(long) },
		"restart": func(m *timed, long time.Duration) {
			m.TurnaroundSent(at(m.now), &wire.Turnaround{View: 1, Number: 100, Nanos: uint64(long) | 1})
		},
	} {
		m := timing(t)
		m.cfg.Warns = true
		_, _, limit := m.Turnaround()
		cause(m, limit+time.Millisecond)
		if m.pass(1000); m.reported <= limit || m.reported&1 == 0 {
			t.Errorf("%s: reports %v with a limit of %v, want more and a warning", name, m.reported, limit)
		}
		if m.pass(20000); m.reported&1 == 1 {
			t.Errorf("%s: the warning outlasts the turnaround time", name)
		}
	}
}

// The warning in a replayed report is no new, longer turnaround time, which would count for one more window.
func TestReplayIgnoresTheWarning(t *testing.T) {
	t.Parallel()
	s := watching(1, 0)
	s.cfg.Warns = true
	const long = uint64(time.Second)
	s.TurnaroundSent(0, &wire.Turnaround{View: 1, Number: 1, Nanos: long})
	second := at(0).Add(s.cfg.Window)
	s.Past(second)
	s.TurnaroundSent(second, &wire.Turnaround{View: 1, Number: 2, Nanos: long | 1})
	if s.Past(second.Add(s.cfg.Window)); s.turnaround() != 0 {
		t.Errorf("a turnaround time of %v still counts in the third window", s.turnaround())
	}
}
