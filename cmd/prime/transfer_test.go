package main

import (
	"os"
	"testing"

	"github.com/primebft/prime/internal/lab/bench/bulk"
)

// TestBenchTransfer: a small state goes to one replica while another lies; nothing is left behind.
func TestBenchTransfer(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Chdir(t.TempDir())
	r := command("bench", "--transfer", "3MiB", "--strategy", "latency", "--liars", "none,wrong", "--rounds", "1", "--json")
	if r.code != exitDone {
		t.Fatalf("exit %d\n%s%s", r.code, r.out, r.err)
	}
	report := decode[bulk.Report](t, r.out)
	if report.Replicas != 4 || report.Bytes != 3<<20 || len(report.Transfers) != 2 || report.Transfers[1].Lies != 1 {
		t.Errorf("%+v", report)
	}
	if left, err := os.ReadDir("."); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}
