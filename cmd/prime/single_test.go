package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/bench"
)

// With --single, no two updates overlap, so throughput times median latency cannot exceed 2, at any speed.
func TestBenchSingle(t *testing.T) {
	for _, flag := range []string{"--rate=5", "--clients=2", "--overload"} {
		if r := command("bench", "--single", flag); r.code != exitUsage || !strings.Contains(r.err, "--single: ") {
			t.Errorf("%s: exit code %d, %s", flag, r.code, r.err)
		}
	}
	if testing.Short() {
		return
	}
	t.Setenv("TMPDIR", t.TempDir())
	r := command("bench", "--single", "--storage", "ephemeral", "--duration", "500ms", "--json")
	var report bench.Report
	if err := json.Unmarshal([]byte(r.out), &report); err != nil || r.code != 0 {
		t.Fatalf("exit code %d, %v: %s", r.code, err, r.err)
	}
	inFlight := report.ThroughputPerS * report.LatencyMS.P50 / 1000
	if !report.Single || report.Clients != 1 || report.ThroughputPerS > 40 && inFlight > 2.5 {
		t.Errorf("not one update at a time: %s", r.out)
	}
}
