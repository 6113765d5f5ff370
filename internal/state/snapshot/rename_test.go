package snapshot

import (
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/merkle"
)

// stuckNames is a disk on which, once failing is set, a directory sync and the next rename fail.
type stuckNames struct {
	*Memory
	failing, failed bool
}

func (d *stuckNames) SyncDir(dir string) error {
	if dir != "c" {
		return nil
	}
	if d.failed, d.failing = d.failing, false; d.failed {
		return syscall.ENOSPC
	}
	return nil
}

func (d *stuckNames) Rename(from, to string) error {
	if d.failed {
		d.failed = false
		return syscall.ENOSPC
	}
	return d.Memory.Rename(from, to)
}

// A transfer can be repeated although its file could not be given its former name back.
func TestFinishAfterFailedRename(t *testing.T) {
	t.Parallel()
	b := merkle.NewBuilder(1, merkle.Size, func([]byte, wire.Digest) error { return nil })
	block := make([]byte, merkle.Size)
	_, _ = b.Write(block)
	m, leaves, _ := b.Finish()
	d := &stuckNames{Memory: NewMemory(1 << 30)}
	s, err := Open(Options{Dir: "c", Disk: d})
	if err != nil {
		t.Fatal(err)
	}
	for _, fails := range []bool{true, false} {
		in, err := s.Incoming(m, leaves)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = in.Put(0, block)
		d.failing = fails
		if _, err := in.Finish(); (err != nil) != fails {
			t.Fatalf("the disk fails: %v, error: %v", fails, err)
		}
	}
}
