package simtest

import "testing"

// NotUnderRace marks a long test with many simulation runs. It is skipped under -short, and under the race detector,
// which makes it ten times slower and finds nothing in a single goroutine.
func NotUnderRace(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	if UnderRace {
		t.Skip("make test-long runs it, without the race detector")
	}
}
