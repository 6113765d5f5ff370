package sim

import (
	"strings"
	"testing"

	"github.com/primebft/prime/app"
)

// TestReplayAdvice: prime sim is advised only for a run that it can repeat.
func TestReplayAdvice(t *testing.T) {
	t.Parallel()
	r := Run(Options{Seed: 1, App: func(replica int) app.Application {
		return app.Func(func(app.Record) []byte { return []byte{byte(replica)} })
	}})
	if r.Violation == nil || !strings.Contains(r.Violation.What, "apptest") {
		t.Fatalf("the violation does not point to the checker: %+v", r.Violation)
	}
	if got := r.Replay(); strings.Contains(got, "prime sim") || !strings.Contains(got, "Seed: 1,") {
		t.Errorf("with an application, Replay returns %q", got)
	}
	if got := (&Report{Seed: 1}).Replay(); got != "prime sim --seeds 1-1 --trace" {
		t.Errorf("without an application, Replay returns %q", got)
	}
}
