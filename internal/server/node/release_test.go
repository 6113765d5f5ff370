package node

import (
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/core/effect"
)

type countedSnapshot struct {
	app.Snapshot
	released int
}

func (s *countedSnapshot) Release() { s.released++ }

// TestSnapshotAfterStopIsReleased: the application may take a snapshot after the checkpoint worker has ended.
func TestSnapshotAfterStopIsReleased(t *testing.T) {
	t.Parallel()
	c, s := &checkpoints{tasks: newMailbox[func()](), wanted: 8}, new(countedSnapshot)
	c.tasks.close()
	due := &delivery.Due{State: &effect.State{Ordinal: 8}}
	c.Make(due, s)
	if c.Sketch(due, s); s.released != 2 {
		t.Errorf("%d of 2 snapshots were released", s.released)
	}
}
