package host

import (
	"slices"
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/lab/storage/storagetest"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// withoutCheckpoints is a replica that has executed something, and whose checkpoints have all failed. last is its last
// ordinal.
func withoutCheckpoints(t *testing.T) (a *alone, last uint64) {
	t.Helper()
	a = &alone{Host: newHostOf(t, group.MustNew(0, 0), rules.Newest, 0), t: t, log: storagetest.InMemory(t), now: ms}
	for seq := uint64(1); a.Core().Status().Collected == 0; seq++ {
		submit(a.Host, a.now, seq)
		a.run()
		a.CheckpointFailed(a.now, a.due[len(a.due)-1])
	}
	last, _, _ = a.Core().Progress()
	return a, last
}

// rests returns the checkpoints that are begun in a second without ordinals, while a peer has executed nothing.
func (a *alone) rests() []uint64 {
	a.due = nil
	for range 5 {
		a.watchGap(wire.NewEnvelope(wire.Header{Sender: 2}, &wire.Status{}))
		a.Step(a.now, core.Tick)
		a.run()
	}
	return a.due
}

// TestCheckpointAtRest: when all checkpoints have failed and a peer is behind, the replica makes one as of its last
// ordinal, because nobody holds any more what was executed before. It does so until one is made.
func TestCheckpointAtRest(t *testing.T) {
	t.Parallel()
	a, last := withoutCheckpoints(t)
	for range 2 {
		if due := a.rests(); !slices.Equal(due, []uint64{last}) {
			t.Fatalf("at rest after ordinal %d, checkpoints of %v are begun", last, due)
		}
		a.CheckpointFailed(a.now, last)
	}
	a.rests()
	a.CheckpointWritten(a.now, last, wire.Digest{1})
	if due := a.rests(); len(due) > 0 {
		t.Errorf("checkpoints of %v are begun although the last one was made", due)
	}
}

// TestFirstCheckpointStays: whoever comes later knows the checkpoint with which the epoch began by its digest. So a
// replica at rest makes no other one as of that ordinal.
func TestFirstCheckpointStays(t *testing.T) {
	t.Parallel()
	a, last := withoutCheckpoints(t)
	a.cfg.Began = last
	if due := a.rests(); len(due) > 0 {
		t.Errorf("the epoch began after ordinal %d, and checkpoints of %v are begun", last, due)
	}
}

// A Byzantine replica that claims to be behind causes no checkpoint while one reaches the history.
func TestNoCheckpointWithoutAGap(t *testing.T) {
	t.Parallel()
	a, last := withoutCheckpoints(t)
	a.CheckpointWritten(a.now, last-1, wire.Digest{1})
	a.run()
	if due := a.rests(); len(due) > 0 {
		t.Errorf("checkpoints of %v are begun, although that of %d is stable", due, last-1)
	}
}
