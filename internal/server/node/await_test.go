package node

import (
	"testing"

	"github.com/primebft/prime/internal/proto/clock"
)

// TestSoughtWhileAwaited: a replica without a state looks for one only while the loop says that it awaits one: whoever
// looked earlier would find nothing to do, and nobody would ask again.
func TestSoughtWhileAwaited(t *testing.T) {
	t.Parallel()
	sought := false
	l := &loop{events: newMailbox[func(clock.Instant)]()}
	l.seek = func() { sought = l.restoring.Load() }
	stop := make(chan struct{})
	close(stop)
	if l.await(stop) || !sought || l.restoring.Load() {
		t.Errorf("sought while a state was awaited: %v", sought)
	}
}
