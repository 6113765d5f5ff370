package node

import (
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/storage/file"
)

// cramped is a disk for checkpoints. While full is set, every write but the first to a file fails with ENOSPC.
type cramped struct {
	*snapshot.Memory
	full atomic.Bool
}

type crampedFile struct {
	file.LargeFile
	disk *cramped
}

func (d *cramped) Create(path string) (file.File, error) {
	f, err := d.Memory.Create(path)
	if err != nil {
		return nil, err
	}
	return crampedFile{f.(file.LargeFile), d}, nil
}

func (f crampedFile) WriteAt(b []byte, offset int64) (int, error) {
	if offset > 0 && f.disk.full.Load() {
		return 0, syscall.ENOSPC
	}
	return f.LargeFile.WriteAt(b, offset)
}

// TestCheckpointOnFullDisk: a replica with no disk space for checkpoints still votes, orders and delivers, and its
// peers make their checkpoints stable without it. It logs the remedy, and writes the next one once space is free.
func TestCheckpointOnFullDisk(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	c := forgetful(t, nil)
	disk := &cramped{Memory: snapshot.NewMemory(1 << 30)}
	disk.full.Store(true)
	store, err := snapshot.Open(snapshot.Options{Dir: "checkpoints", Disk: disk})
	if err != nil {
		t.Fatal(err)
	}
	for id := 1; id <= 4; id++ {
		c.open(id, new(locked), Options{Check: true})
	}
	full := c.nodes[3]
	full.checkpoints.store = store // nothing has been executed yet
	stable := func(least uint64) {
		await(t, func() string {
			c.runAll(5, 1, 4)
			if s := full.Status(); s.Checkpoints.Stable < least {
				return fmt.Sprintf("%+v", s.Checkpoints)
			}
			return ""
		})
	}
	stable(32)
	if s := full.Status().Checkpoints; s.Made > 0 || s.Skipped < 2 || full.Err() != nil {
		t.Errorf("%+v, %v", s, full.Err())
	}
	if said := c.logs[3].String(); !strings.Contains(said, "free up disk space") {
		t.Errorf("it does not say what to do: %s", said)
	}
	disk.full.Store(false)
	stable(full.Status().Checkpoints.Stable + 32)
	if s := full.Status().Checkpoints; s.Made == 0 {
		t.Errorf("%+v", s)
	}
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
func TestEndDuringSnapshot(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	c := forgetful(t, nil)
	s := &stubborn{begun: make(chan struct{}), let: make(chan struct{})}
	defer close(s.let)
	n := c.open(1, s, Options{Check: true})
	for id := 2; id <= 4; id++ {
		c.open(id, new(locked), Options{Check: true})
	}
	await(t, func() string {
		c.runAll(5, 2, 3, 4)
		select {
		case <-s.begun:
			return ""
		default:
			return "no snapshot has begun"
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
