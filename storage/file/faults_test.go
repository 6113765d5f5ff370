package file_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/file"
)

// recycling has two records in each segment. It has no mark, whose creation would also sync the log's parent.
var recycling = file.Options{SegmentBytes: 8192, Salt: 7, Prepare: func(work func()) { work() }}

// churn commits records to /m/log and drops old ones. It returns the number of the last one committed.
func churn(count int) (l *file.Log, last uint64, err error) {
	l, err = file.Open("/m/log", recycling)
	for i := 0; i < count && err == nil; i++ {
		if err = l.Commit([]storage.Record{{Kind: 1, Data: bytes.Repeat([]byte{1}, 5000)}}); err == nil {
			last = l.Extent().Next - 1
			err = l.Drop(max(last, 3) - 2)
		}
	}
	return l, last, err
}

// TestFaultAtEveryOperation follows each fault with a power loss, either at once or after a restart and a commit.
func TestFaultAtEveryOperation(t *testing.T) {
	survives := func(m *memfs.FS, op memfs.Op, last uint64) {
		for _, random := range []*rand.Rand{nil, rand.New(rand.NewPCG(uint64(op.N), 0))} {
			c := m.Clone()
			c.PowerLoss(random)
			c.Restart()
			unmount := vfs.Mount("/m", c)
			if _, next, err := churn(1); err != nil || next <= last {
				t.Errorf("fault at %+v: the log continues with %d after %d: %v", op, next, last, err)
			}
			unmount()
		}
	}
	for _, fault := range []func(*memfs.FS) error{memfs.EIO, memfs.Killed} {
		var last uint64
		memfs.New("/m").FailEach("/m", fault, func() (err error) {
			_, last, err = churn(10)
			return err
		}, func(m *memfs.FS, op memfs.Op, _ error) {
			survives(m, op, last)
			_, next, err := churn(1)
			if err != nil || next <= last {
				t.Errorf("fault at %+v: the restart continues with %d after %d: %v", op, next, last, err)
			}
			survives(m, op, next)
		})
	}
}

func TestPreallocationIsRetried(t *testing.T) {
	var l *file.Log
	memfs.New("/m").FailEach("/m", memfs.EIO, func() (err error) {
		l, _, err = churn(10)
		return err
	}, func(_ *memfs.FS, op memfs.Op, err error) {
		if err != nil {
			return
		}
		if err := l.Commit([]storage.Record{{Kind: 1}}); err != nil || l.Spare() == "" {
			t.Errorf("EIO at %+v: no spare after the next segment has begun: %v", op, err)
		}
	})
}

func TestRemainsReportsReadErrors(t *testing.T) {
	m := memfs.New("/m")
	defer vfs.Mount("/m", m)()
	l, last, err := churn(4)
	if err != nil {
		t.Fatal(err)
	}
	m.FailEach("/m", memfs.EIO, func() (err error) {
		l, err = file.Remains("/m/log", recycling)
		return err
	}, func(_ *memfs.FS, op memfs.Op, err error) {
		if !errors.Is(err, syscall.EIO) && (err != nil || l.Extent().Next != last+1) {
			t.Errorf("EIO at %+v was taken for damage: %v", op, err)
		}
	})
}
