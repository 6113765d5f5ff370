package main

import (
	"os"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/bench"
)

// TestBenchIdle: a cluster is left alone and answers afterwards; nothing is left behind.
func TestBenchIdle(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Setenv("TMPDIR", t.TempDir())
	r := command("bench", "--idle", "--settle", "10ms", "--duration", "100ms", "--json")
	if r.code != exitDone || !strings.Contains(r.err, "stays idle for") {
		t.Fatalf("exit %d\n%s%s", r.code, r.out, r.err)
	}
	report := decode[bench.IdleReport](t, r.out)
	if !report.Agreed || report.Replicas != 4 || report.Storage != "durable" || len(report.LogBytesPerHour) != 4 ||
		report.DurationS < 0.1 || report.FirstResultMS <= 0 {
		t.Errorf("%+v", report)
	}
	if left, err := os.ReadDir(os.Getenv("TMPDIR")); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	for _, flag := range []string{"--floor", "--dir=x", "--transfer=1MiB", "--rate=5", "--attack=mute"} {
		if r := command("bench", "--idle", flag); r.code != exitUsage || !strings.Contains(r.err, "omit") {
			t.Errorf("--idle %s: exit %d\n%s", flag, r.code, r.err)
		}
	}
}
