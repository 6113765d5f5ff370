package cluster

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/vtime"
)

// shelved is how many pages a shelf has: so many that the files of its checkpoints are used again.
const shelved = 36

// shelf is an application with pages that never change, and a count of updates after them. It has the pages' bytes in
// any case, so it skips them when it is restored.
type shelf struct {
	pages [shelved]app.Page
	count uint64
	loads atomic.Int64
	named atomic.Int64 // pages that a reader has had a digest for
}

func (s *shelf) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(r app.Record) []byte {
		s.count++
		return r.Payload
	}).Deliver(batch)
}

func (s *shelf) Snapshot() (app.Snapshot, error) { return shelfAt{s, s.count}, nil }

func (s *shelf) Restore(from io.Reader) error {
	for i := range s.pages {
		if r, ok := from.(interface{ NextPage() *[32]byte }); ok && r.NextPage() != nil {
			s.named.Add(1)
		}
		if err := s.pages[i].Skip(from); err != nil {
			return err
		}
	}
	return binary.Read(from, binary.LittleEndian, &s.count)
}

type shelfAt struct {
	*shelf
	count uint64
}

func (shelfAt) Release() {}

func (s shelfAt) WriteTo(to io.Writer) (int64, error) {
	for i := range s.pages {
		if err := s.pages[i].Write(to, func() ([]byte, error) {
			s.loads.Add(1)
			return bytes.Repeat([]byte{byte(i)}, app.PageBytes), nil
		}); err != nil {
			return 0, err
		}
	}
	return shelved*app.PageBytes + 8, binary.Write(to, binary.LittleEndian, s.count)
}

// makeCheckpoints has a replica make so many more checkpoints, each stable before the next is due.
func makeCheckpoints(t *testing.T, r *prime.Replica, count uint64) {
	t.Helper()
	ctx := within(t)
	for until := r.Status().Checkpoints.Made + count; r.Status().Checkpoints.Made < until; {
		if _, err := submit(ctx, r, nil); err != nil {
			t.Fatal(err)
		}
		// planForReader has one due every 8 ordinals.
		wait.For(t, func() error {
			if s := r.Status(); s.Ordinal >= s.Checkpoints.Stable+8 {
				return fmt.Errorf("at ordinal %d: %+v", s.Ordinal, s.Checkpoints)
			}
			return nil
		})
	}
}

// TestPages: a replica loads pages only for the first few files of its checkpoints, also when it starts again. That
// start reads none of them, and a follower can skip them, too.
func TestPages(t *testing.T) { vtime.Test(t, testPages) }

func testPages(t *testing.T) {
	often(t)
	p, cfg := planForReader(t, 0)
	first := &shelf{}
	r := p.open(t, 1, first)
	makeCheckpoints(t, r, 12)
	read := &shelf{}
	f := openFollower(t, cfg, read)
	if err := errors.Join(f.Barrier(within(t)), f.Close(), r.Close()); err != nil || read.named.Load() != shelved {
		t.Fatalf("a follower could skip %d pages: %v", read.named.Load(), err)
	}

	own := p.Load(1)
	files, _ := filepath.Glob(filepath.Join(own.Dir, "checkpoints", "*.ckpt"))
	for _, name := range files { // whoever reads a page now finds that out
		file, err := os.OpenFile(name, os.O_WRONLY, 0)
		for i := int64(0); i < shelved && err == nil; i++ {
			_, err = file.WriteAt([]byte("damage"), (1+i)*app.PageBytes+app.PageBytes/2)
		}
		if err := errors.Join(err, file.Close()); err != nil {
			t.Fatal(err)
		}
	}
	second := &shelf{}
	again := p.open(t, 1, second)
	if err := again.Ready(within(t)); err != nil {
		t.Fatal(err)
	}
	makeCheckpoints(t, again, 4)
	// One file each for the checkpoint that the log begins with, the stable one, and the next. Each checkpoint may scrub
	// one page besides. The start pins all checkpoints but the newest for their fetchers, so each needs another file.
	pinned := int64(len(files) - 1)
	loads := first.loads.Load() + second.loads.Load()
	if loads > (3+pinned)*shelved+20 || second.named.Load() != shelved {
		t.Errorf("%d pages were loaded, and the start could skip %d", loads, second.named.Load())
	}
}
