package simulate

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/internal/commandline/commandtest"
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
	}
	if err := json.Unmarshal([]byte(r.Out), &report); err != nil {
		t.Fatalf("%v in %s", err, r.Out)
	}
	if report.Seeds != 3 || report.Violations == nil || len(report.Violations) != 0 || report.Events == 0 || report.VirtualS <= 0 {
		t.Fatalf("%s", r.Out)
	}
}

// TestSimTrace shows one world, event by event.
func TestSimTrace(t *testing.T) {
	t.Parallel()
	r := prime.Run("sim", "--seeds", "5", "--trace")
	if r.Code != commandline.ExitDone {
		t.Fatalf("exit code %d: %s", r.Code, r.Err)
	}
	for _, want := range []string{"world 5: n=", "PO-REQUEST", "PRE-PREPARE", "storm ends"} {
		if !strings.Contains(r.Err, want) {
			t.Errorf("the trace does not have %q", want)
		}
	}
	if !strings.Contains(r.Out, "1 worlds") {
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
