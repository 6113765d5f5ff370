package sim

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// These are as in the tests of package world, which TestExplorerFindsPlantedBugs builds and runs.
const (
	exploreVariable = "PRIME_EXPLORE" // selects the full exploration
	violationMark   = "violation: "   // begins the report of a violation
)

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
			out, _ := m.command(t.Context(), builds.program(t, m, "internal/sim/world"), run, "-test.failfast").CombinedOutput()
			_, found, ok := strings.Cut(string(out), violationMark)
			if !ok {
				t.Fatalf("not found: %s\n%s", m.why, out)
			}
			found, _, _ = strings.Cut(found, "from the start state on")
			t.Logf("%s\nfound: %s", m.why, strings.TrimSpace(found))
		})
	}
}
