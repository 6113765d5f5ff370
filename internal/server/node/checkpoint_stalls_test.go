package node

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
)

// TestCheckpointOnFullDisk: a replica with no disk space for checkpoints still votes, orders and delivers, and its
// peers make their checkpoints stable without it. It logs the remedy, and writes the next one once space is free.
func TestCheckpointOnFullDisk(t *testing.T) { vtime.Test(t, testCheckpointOnFullDisk) }

func testCheckpointOnFullDisk(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := forgetful(t, func(n *config.Node) { n.Storage.Mode = config.StorageDurable })
	var noSpace atomic.Bool
	noSpace.Store(true)
	t.Cleanup(vfs.Intercept(c.config(4).Dir, func(op vfs.Op) (func(), error) {
		if op.Kind == vfs.KindWrite && filepath.Ext(op.Path) == ".writing" && noSpace.Load() {
			return nil, syscall.ENOSPC
		}
		return nil, nil
	}))
	for id := 1; id <= 4; id++ {
		c.open(id, new(locked), Options{Check: true})
	}
	full := c.nodes[3]
	stable := func(least uint64) {
		wait.For(t, func() error {
			c.runAll(5, 1, 4)
			if s := full.Status(); s.Checkpoints.Stable < least {
				return fmt.Errorf("%+v", s.Checkpoints)
			}
			return nil
		})
	}
	stable(32)
	// The peers can make a checkpoint stable before this replica's own write has ended.
	wait.Until(t, "two writes have failed", func() bool { return full.Status().Checkpoints.Skipped >= 2 })
	if s := full.Status().Checkpoints; s.Made > 0 || full.Err() != nil {
		t.Errorf("%+v, %v", s, full.Err())
	}
	if said := c.logs[3].String(); !strings.Contains(said, "free up disk space") {
		t.Errorf("it does not say what to do: %s", said)
	}
	noSpace.Store(false)
	stable(full.Status().Checkpoints.Stable + 32)
	wait.Until(t, "a checkpoint is written", func() bool { return full.Status().Checkpoints.Made > 0 })
	c.settle(1, 1, 2, 3, 4)
}

// stubborn is an application whose snapshots do not end before the test does.
type stubborn struct {
	locked
	begun, let chan struct{}
}

func (s *stubborn) Snapshot() (app.Snapshot, error) { return s, nil }
func (s *stubborn) Release()                        {}
func (s *stubborn) WriteTo(io.Writer) (int64, error) {
	close(s.begun)
	<-s.let
	return 0, errTest
}

// TestEndDuringSnapshot: a replica ends although its application does not end the snapshot that it writes.
//
//make:test-race
func TestEndDuringSnapshot(t *testing.T) { vtime.Test(t, testEndDuringSnapshot) }

func testEndDuringSnapshot(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := forgetful(t, nil)
	s := &stubborn{begun: make(chan struct{}), let: make(chan struct{})}
	defer close(s.let)
	n := c.open(1, s, Options{Check: true})
	for id := 2; id <= 4; id++ {
		c.open(id, new(locked), Options{Check: true})
	}
	wait.For(t, func() error {
		c.runAll(5, 2, 3, 4)
		select {
		case <-s.begun:
			return nil
		default:
			return errors.New("no snapshot has begun")
		}
	})
	ended := make(chan error, 1)
	go func() { ended <- n.CloseNow() }()
	select {
	case err := <-ended:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(patience):
		t.Error("the replica waits for a snapshot")
	}
}
