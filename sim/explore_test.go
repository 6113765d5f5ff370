package sim

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// exploreVariable selects the full exploration, which make explore runs.
const exploreVariable = "PRIME_EXPLORE"

// The bounds of the full exploration, and of the small instance that make test-all runs. docs/internals/explorer.md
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
	notUnderRace(t)
	all := smallBounds
	if os.Getenv(exploreVariable) != "" {
		all = fullBounds
	}
	var total exploration
	for _, b := range all {
		for _, start := range startStates {
			t.Run(fmt.Sprintf("d=%d/%s", b.deviations, start.name), func(t *testing.T) {
				x := exploreFrom(start, b)
				total.runs, total.states = total.runs+x.runs, total.states+x.states
				if t.Logf("%d runs, %d states", x.runs, x.states); x.violation == "" {
					return
				}
				var trace strings.Builder
				runSchedule(start, x.path, &trace)
				_, since, _ := strings.Cut(trace.String(), startMark)
				t.Errorf("%s%s\nfrom the start state on:\n%s", violationMark, x.violation, since)
			})
		}
	}
	t.Logf("in all %d runs, %d states", total.runs, total.states)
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

// exploredBugs are planted bugs in view change and early votes, each with a subtest of TestExplore that must find it.
var exploredBugs = map[string]string{
	"abstains_for_ever":            "d=1/silent-voter",
	"best_dropped":                 "d=1/byzantine-replay",
	"fact_carried":                 "d=1/hoarded-proposal",
	"fact_replay_commit":           "d=1/hoarded-proposal",
	"fact_replay_prepare":          "d=1/hoarded-proposal",
	"installs_on_prepares":         "d=1/byzantine-leader",
	"leads_after_unclean_end":      "d=2/correct-leader",
	"prepares_below_start":         "d=1/hoarded-proposal",
	"replay_commit_quorum":         "d=1/byzantine-leader",
	"replay_not_carried":           "d=1/hoarded-proposal",
	"replay_prepare_quorum":        "d=1/byzantine-leader",
	"report_without_prepared":      "d=1/byzantine-leader",
	"report_without_proposals":     "d=1/hoarded-proposal",
	"reservation_ignored":          "d=2/byzantine-leader",
	"reservation_of_an_older_view": "d=1/byzantine-leader",
	"short_list":                   "d=1/byzantine-leader",
	"signs_old_views":              "d=1/byzantine-leader",
	"state_without_executing":      "d=1/executed-reports",
}

// TestExplorerFindsPlantedBugs builds TestExplore with each bug, and expects a violation.
//
//make:explore
func TestExplorerFindsPlantedBugs(t *testing.T) {
	if os.Getenv(exploreVariable) == "" {
		t.Skip("builds the simulator again: make explore runs it")
	}
	bugs := slices.DeleteFunc(readMutants(t, "mutants"), func(m mutant) bool { return exploredBugs[m.name] == "" })
	if len(bugs) != len(exploredBugs) {
		t.Fatalf("%d of the %d bugs are in testdata/mutants", len(bugs), len(exploredBugs))
	}
	builds := newBuilds(t, bugs)
	for _, m := range bugs {
		t.Run(m.name, func(t *testing.T) {
			run := "-test.run=^TestExplore$/" + exploredBugs[m.name]
			out, _ := m.command(t.Context(), builds.program(t, m, "sim"), run, "-test.failfast").CombinedOutput()
			_, found, ok := strings.Cut(string(out), violationMark)
			if !ok {
				t.Fatalf("not found: %s\n%s", m.why, out)
			}
			found, _, _ = strings.Cut(found, "from the start state on")
			t.Logf("%s\nfound: %s", m.why, strings.TrimSpace(found))
		})
	}
}
