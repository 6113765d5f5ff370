//go:build !race

package sweep

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
)

// sample returns a random part of the cells, in which every phase, event and application occurs.
func sample(cells []scenario, seed uint64) (chosen []scenario) {
	seen := map[string]bool{}
	for _, i := range rand.New(rand.NewPCG(seed, 0)).Perm(len(cells)) {
		phase, event, _ := strings.Cut(cells[i].Operation, ".")
		names := []string{phase, event, cells[i].Application}
		if slices.ContainsFunc(names, func(name string) bool { return !seen[name] }) {
			chosen = append(chosen, cells[i])
			for _, name := range names {
				seen[name] = true
			}
		}
	}
	return chosen
}

// TestRecoveryMatrix has each kind of application meet each event in each phase of its recovery. With -short, it runs a
// fixed sample. With -v, it names the cells that cannot exist.
func TestRecoveryMatrix(t *testing.T) {
	applications := recoveryApplications()
	cells, impossible := matrixScenarios(applications)
	if !isWorker() && testing.Verbose() {
		for _, why := range slices.Sorted(maps.Keys(impossible)) {
			names := impossible[why]
			t.Logf("%d cells do not exist, because %s: %s", len(names), why, strings.Join(names, " "))
		}
	}
	Run(t, Options{Applications: applications, Scenarios: math.MaxInt, Fault: noFault,
		list: func(o Options, f filter) []scenario {
			cells = slices.DeleteFunc(cells, func(s scenario) bool {
				return !f.operation.MatchString(s.Operation) || !f.application.MatchString(s.Application)
			})
			if testing.Short() {
				return sample(cells, o.Seed)
			}
			return cells
		}})
}

// TestFalseReadinessIsReported checks that a replica fails its scenario if it is ready although its application lacks
// an update, and that the swarm names its seed.
func TestFalseReadinessIsReported(t *testing.T) {
	o := Options{Fault: noFault, Seed: 7, Scenarios: 1, Workers: 1, list: swarmScenarios}
	if !isWorker() { // a worker that fails does not remove its directory
		o.Logs = t.TempDir()
	}
	o.Applications = []Application{{Name: "forgets", New: func(p *Process) (app.Application, error) {
		if p.ID == 3 {
			p = p.machine.newProcess() // with a ledger that the checks do not see
		}
		return app.Func(p.Ledger.Execute), nil
	}}}
	var out strings.Builder
	r := run(t, o, &out)
	const want = "seed 7, after []: m3: the status is ok"
	if r != nil && (len(r.Failures) != 1 || !strings.HasPrefix(r.Failures[0].Cause, want)) {
		t.Fatalf("want the failure %q, got:\n%s", want, &out)
	}
}

// TestSwarm runs random, overlapping actions of an operator under load. -seed is the first seed, and -scenarios the
// number of seeds.
func TestSwarm(t *testing.T) {
	o := Options{Applications: recoveryApplications(), Fault: noFault, Seed: 1, Scenarios: 45, list: swarmScenarios}
	if testing.Short() {
		o.Scenarios = 3
	}
	Run(t, o)
}

// In most runs of this seed, the quorum is lost when one survivor has entered the next epoch and the other has not.
func TestSurvivorsInTwoEpochs(t *testing.T) {
	if testing.Short() {
		t.Skip("repeats a long scenario")
	}
	Run(t, Options{Applications: recoveryApplications(), Fault: noFault, Scenarios: 4, list: swarmScenarios,
		Scenario: "swarm-40557,own-transfer,secure,one,none"})
}
