package session

import "testing"

// TestReleasedConstants covers the replicated constant that the stored inputs of TestReleasedDigests do not reach.
func TestReleasedConstants(t *testing.T) {
	t.Parallel()
	if got := mostForgotten; got != 64 {
		t.Errorf("one update forgets %d runs, but 64 at released replicas", got)
	}
}
