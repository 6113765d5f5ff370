package cluster

import (
	"io"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/sim/vtime"
)

// lockedTape keeps its lock from Snapshot to Release, as a read transaction of bbolt does against a writer that has to
// grow the mapping.
type lockedTape struct{ tape }

func (a *lockedTape) Snapshot() (app.Snapshot, error)     { a.mu.Lock(); return a, nil }
func (a *lockedTape) WriteTo(to io.Writer) (int64, error) { return app.Bytes(a.bytes).WriteTo(to) }
func (a *lockedTape) Release()                            { a.mu.Unlock() }

// verifiedBy makes checkpoints until a follower has found a new one equal to its state.
func (c *taped) verifiedBy(t *testing.T, f *follow.Follower) {
	t.Helper()
	for ctx, before := within(t), c.last; f.Status().Verified <= before; {
		c.checkpoint(t)
		c.submit(t)
		if err := f.Barrier(ctx); err != nil {
			t.Fatal(err)
		}
	}
}

func TestFollowerOfApplicationThatWaitsForRelease(t *testing.T) {
	vtime.Test(t, testFollowerOfApplicationThatWaitsForRelease)
}

func testFollowerOfApplicationThatWaitsForRelease(t *testing.T) {
	often(t)
	c, a := newTaped(t), &lockedTape{}
	f := openFollower(t, c.cfg, a)
	a.mu.Lock() // so that records after the checkpoint are waiting when the follower takes its snapshot
	for range 10 {
		c.submit(t)
	}
	a.mu.Unlock()
	c.verifiedBy(t, f)
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if saved, _ := filepath.Glob(filepath.Join(c.cfg.DataDir, "follower", "checkpoints", "*.ckpt")); len(saved) > 2 {
		t.Errorf("the follower keeps more than one compared and one newer checkpoint: %v", saved)
	}
}

// bufferedTape reuses one buffer for its snapshots.
type bufferedTape struct {
	tape
	buffer     []byte
	slow       latch // WriteTo waits for it
	unreleased atomic.Int64
}

func (a *bufferedTape) Snapshot() (app.Snapshot, error) {
	a.unreleased.Add(1)
	a.buffer = append(a.buffer[:0], a.bytes...)
	return a, nil
}

func (a *bufferedTape) WriteTo(to io.Writer) (int64, error) {
	a.slow.Lock()
	defer a.slow.Unlock()
	return app.Bytes(a.buffer).WriteTo(to)
}

func (a *bufferedTape) Release() { a.unreleased.Add(-1) }

func TestFollowerOfApplicationThatReusesItsBuffer(t *testing.T) {
	vtime.Test(t, testFollowerOfApplicationThatReusesItsBuffer)
}

func testFollowerOfApplicationThatReusesItsBuffer(t *testing.T) {
	often(t)
	c, a := newTaped(t), &bufferedTape{}
	f := openFollower(t, c.cfg, a)
	a.slow.Lock()
	for range 2 {
		c.checkpoint(t)
		c.submit(t)
		if err := f.Barrier(within(t)); err != nil || a.unreleased.Load() != 1 {
			t.Errorf("the follower has %d snapshots, want 1; error %v", a.unreleased.Load(), err)
		}
	}
	a.slow.Unlock()
	c.verifiedBy(t, f)
	if err := f.Close(); err != nil || a.unreleased.Load() != 0 {
		t.Errorf("Close returns %v, and leaves %d snapshots", err, a.unreleased.Load())
	}
}
