package simulate

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/internal/commandline/commandtest"
	"github.com/primebft/prime/internal/sim/world"
)

// prime has the command that is tested.
var prime commandtest.Program[struct {
	Sim Command `cmd:""`
}]

// TestSim runs a few worlds and checks what scripts read.
func TestSim(t *testing.T) {
	t.Parallel()
	r := prime.Run("sim", "--seeds", "2-4", "--json")
	if r.Code != commandline.ExitDone {
		t.Fatalf("exit code %d: %s", r.Code, r.Err)
	}
	var report struct {
		Seeds      int
		Violations []any
		Events     uint64
		VirtualS   float64 `json:"virtual_s"`
		Default    int     `json:"default_runs"`
	}
	if err := json.Unmarshal([]byte(r.Out), &report); err != nil {
		t.Fatalf("%v in %s", err, r.Out)
	}
	if report.Seeds != 3 || report.Violations == nil || len(report.Violations) != 0 || report.Events == 0 || report.VirtualS <= 0 {
		t.Fatalf("%s", r.Out)
	}
	if report.Default != 3 {
		t.Errorf("%d simulations had the default configuration, want 3", report.Default)
	}
}

// TestSimTrace shows one world, event by event.
//
//make:test-slow
func TestSimTrace(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	r := prime.Run("sim", "--seeds", "5", "--trace")
	if r.Code != commandline.ExitDone {
		t.Fatalf("exit code %d: %s", r.Code, r.Err)
	}
	for _, want := range []string{"seed 5: n=", "PO-REQUEST", "PRE-PREPARE", "fault phase ends"} {
		if !strings.Contains(r.Err, want) {
			t.Errorf("the trace does not have %q", want)
		}
	}
	if !strings.Contains(r.Out, "1 simulations") || !strings.Contains(r.Out, "0 of 1 had the default configuration") {
		t.Errorf("the end is %q", r.Out)
	}
}

// TestSimUsage: wrong ranges of seeds.
func TestSimUsage(t *testing.T) {
	t.Parallel()
	for _, seeds := range []string{"", "x", "9-5", "1-", "-1", "1-2-3"} {
		r := prime.Run("sim", "--seeds="+seeds)
		if r.Code != commandline.ExitUsage {
			t.Errorf("--seeds %q: exit code %d", seeds, r.Code)
		}
		if !strings.Contains(r.Err, "--seeds") {
			t.Errorf("--seeds %q: %q does not name the flag", seeds, r.Err)
		}
	}
}

// TestSimGenerated: --generated selects the generated adversary, and is refused where there is none.
//
//make:test-slow
func TestSimGenerated(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	r := prime.Run("sim", "--seeds", "48", "--generated", "--trace")
	first, _, _ := strings.Cut(r.Err, "\n")
	if r.Code != commandline.ExitDone || !strings.Contains(first, "r1 generated") {
		t.Errorf("exit code %d, and the trace begins with %q", r.Code, first)
	}
	for _, other := range []string{"--life", "--epochs", "--resets"} {
		r := prime.Run("sim", "--seeds", "1", "--generated", other)
		if r.Code != commandline.ExitUsage || !strings.Contains(r.Err, "--generated") {
			t.Errorf("%s: exit code %d, %q", other, r.Code, r.Err)
		}
	}
}

// TestHungRunIsAViolation: a step that never returns is reported with its seed.
func TestHungRunIsAViolation(t *testing.T) {
	t.Parallel()
	hung := make(chan time.Time)
	r := untilHung(7, hung, func() world.Report {
		close(hung)
		<-t.Context().Done()
		return world.Report{}
	})
	if r.Violation == nil || r.Seed != 7 {
		t.Errorf("report of a hung run: %+v", r)
	}
}
