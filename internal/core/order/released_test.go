package order

import "testing"

// TestReleasedConstants: a replica that replays the write-ahead log of a release needs at least that release's values.
func TestReleasedConstants(t *testing.T) {
	t.Parallel()
	if got := Reserved; got < 4 {
		t.Errorf("Reserved is %d, but released replicas vote early for 4 ordinals", got)
	}
	if got := maxKnown; got < 3 {
		t.Errorf("maxKnown is %d, but released replicas keep 3 proposals of earlier views", got)
	}
}
