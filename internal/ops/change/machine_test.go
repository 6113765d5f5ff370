package change

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// reach returns a machine whose actions before a stage of its path were OK.
func reach(k Kind, s Stage) *Machine {
	m := New(Options{Kind: k, Limits: limits}, 0)
	for range slices.Index(paths[k], s) {
		m.Done(0, OK, nil)
	}
	return m
}

func TestRepetitions(t *testing.T) {
	for name, x := range map[string]struct {
		kind    Kind
		stage   Stage
		outcome Outcome
		actions int // of one second each
		next    Stage
	}{
		"a replica is down":      {Ordinary, Surveying, Again, 2, Refused},
		"the epoch is changing":  {Ordinary, Surveying, Unsettled, 6, Refused},
		"epochs keep changing":   {Ordinary, Surveying, Moved, 601, Refused},
		"the votes are too slow": {Signed, Voting, Again, 3, Tracing},
		"survivors differ":       {Forced, Sealing, Again, 17, Confirming},
	} {
		m, actions, now := reach(x.kind, x.stage), 0, clock.Instant(0)
		a, _ := m.Next(now)
		for ; a.Stage == x.stage; a, _ = m.Next(now) {
			if waits := actions > 0 && x.stage != Voting; (a.Wait == limits.Poll) != waits {
				t.Errorf("%s: action %d waits for %s", name, actions, a.Wait)
			}
			actions, now = actions+1, now.Add(time.Second)
			if a.Late {
				m.Done(now, OK, nil)
			} else {
				m.Done(now, x.outcome, nil)
			}
		}
		if actions != x.actions || m.End().Stage != x.next {
			t.Errorf("%s: %s after %d actions, want %s after %d", name, m.End().Stage, actions, x.next, x.actions)
		}
	}
}

func TestTracingKeepsTheFailedStage(t *testing.T) {
	m, failure := reach(Ordinary, Voting), errors.New("r4 did not vote")
	m.Done(0, Failed, failure)
	a, _ := m.Next(0)
	m.Done(0, Interrupted, a.Err)
	if want := (End{Stage: Unknown, At: Voting, Err: failure, Interrupted: true}); m.End() != want {
		t.Errorf("got %+v, want %+v", m.End(), want)
	}
}

func TestImpossibleOutcomePanics(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("a committed change was overtaken")
		}
	}()
	reach(Ordinary, Awaiting).Done(0, Overtaken, nil)
}

func TestDeadline(t *testing.T) {
	const minute = time.Minute
	for name, x := range map[string]struct {
		kind        Kind
		out         bool
		valid       time.Duration
		least, most time.Duration
		pending     int // distinct deadlines that have not passed
	}{
		"default":      {Ordinary, false, 0, 15 * minute, 30 * minute, 2},
		"with a limit": {Ordinary, false, 60 * minute, 45 * minute, 60 * minute, 4},
		"tiny limit":   {Ordinary, false, 1, 1, 1, 1},
		"file":         {Ordinary, true, 0, 72 * time.Hour, 72 * time.Hour, 200},
		"forced":       {Forced, false, 0, 15 * minute, 15 * minute, 15},
	} {
		var pending []time.Time
		most := 0
		for i := range 200 {
			now := time.Unix(1_800_000_007, 11).Add(time.Duration(i) * minute)
			until := Deadline(now, x.valid, x.kind, x.out)
			if valid := until.Sub(now); valid < x.least || valid > x.most {
				t.Fatalf("%s: valid for %s, want %s to %s", name, valid, x.least, x.most)
			}
			pending = slices.DeleteFunc(append(pending, until), func(u time.Time) bool { return !u.After(now) })
			pending = slices.CompactFunc(pending, time.Time.Equal)
			most = max(most, len(pending))
		}
		if most != x.pending {
			t.Errorf("%s: %d changes were pending at once, want %d", name, most, x.pending)
		}
	}
}
