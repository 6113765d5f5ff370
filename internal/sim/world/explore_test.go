package world

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/internal/sim/simtest"
)

// exploreVariable selects the full exploration, which make explore runs.
const exploreVariable = "PRIME_EXPLORE"

// The bounds of the full exploration, and of the small instance that make test-all runs. The package comment
// states them.
var (
	fullBounds  = []bounds{{deviations: 1}, {deviations: 2, horizon: 60}}
	smallBounds = []bounds{{deviations: 1, horizon: 30}, {deviations: 2, horizon: 4}}
)

// TestExplore: in no run within the bounds do correct replicas disagree or break a promise, is a restart refused, or
// does an update wait for a retransmission although no correct replica has lost anything.
//
//make:explore
func TestExplore(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	simtest.NotUnderRace(t)
	all := smallBounds
	if os.Getenv(exploreVariable) != "" {
		all = fullBounds
	}
	var runs, states atomic.Int64
	for _, b := range all {
		t.Run(fmt.Sprintf("d=%d", b.deviations), func(t *testing.T) {
			for _, start := range startStates {
				t.Run(start.name, func(t *testing.T) {
					t.Parallel()
					x := exploreFrom(start, b)
					runs.Add(int64(x.runs))
					states.Add(int64(x.states))
					if t.Logf("%d runs, %d states", x.runs, x.states); x.violation == "" {
						return
					}
					var trace strings.Builder
					runSchedule(start, x.path, &trace)
					_, since, _ := strings.Cut(trace.String(), startMark)
					t.Errorf("%s%s\nfrom the start state on:\n%s", violationMark, x.violation, since)
				})
			}
		})
	}
	t.Logf("in all %d runs, %d states", runs.Load(), states.Load())
}

// violationMark begins the report of a violation.
const violationMark = "violation: "

// TestStartStates: each start state is what its name and the manual say.
func TestStartStates(t *testing.T) {
	t.Parallel()
	for _, start := range startStates {
		s := runSchedule(start, nil, nil)
		if s.violation != nil {
			t.Errorf("%s: %s", start.name, s.violation.What)
		} else if s.atStart != start.want {
			t.Errorf("%s is %q, want %q", start.name, s.atStart, start.want)
		}
	}
}

// TestExplorerEnumeratesAll: the explorer visits each combination of deviations once. At the first two choice points of
// this start state a message can be lost or delayed, whatever has happened before.
func TestExplorerEnumeratesAll(t *testing.T) {
	t.Parallel()
	start := startStates[slices.IndexFunc(startStates, func(s *startState) bool { return s.name == "executed-reports" })]
	for d, want := range []int{1, 1 + 4, 1 + 4 + 2*2} {
		if x := exploreFrom(start, bounds{deviations: d, horizon: 2}); x.runs != want || x.violation != "" {
			t.Errorf("d = %d: %d runs, want %d; violation %q", d, x.runs, want, x.violation)
		}
	}
}
