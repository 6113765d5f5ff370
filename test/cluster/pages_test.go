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
	"time"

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

// TestPages: a replica loads pages only for its first checkpoint, also when it starts again. That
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
	for i := range shelved { // a start that read a page would find this damage
		damagePage(t, own.Dir, i)
	}
	second := &shelf{}
	again := p.open(t, 1, second)
	if err := again.Ready(within(t)); err != nil {
		t.Fatal(err)
	}
	makeCheckpoints(t, again, 4)
	// Each checkpoint may recheck one page.
	loads := first.loads.Load() + second.loads.Load()
	if loads > shelved+20 || second.named.Load() != shelved {
		t.Errorf("%d pages were loaded, and the start could skip %d", loads, second.named.Load())
	}
}

// damagePage damages the block with a page of a shelf.
func damagePage(t *testing.T, dir string, i int) {
	t.Helper()
	digest := app.PageDigest((*[app.PageBytes]byte)(bytes.Repeat([]byte{byte(i)}, app.PageBytes)))
	file, err := os.OpenFile(filepath.Join(dir, "checkpoints", "blocks", fmt.Sprintf("%x", digest)), os.O_WRONLY, 0)
	if err == nil {
		_, err = file.WriteAt([]byte("damage"), app.PageBytes/2)
	}
	if err := errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}
}

// TestDamagedBlockIsRepaired: a replica finds a damaged block while it serves a follower. All its checkpoints share
// that block, so it requests another, although it is idle. That one loads little more than the damaged page.
func TestDamagedBlockIsRepaired(t *testing.T) { vtime.Test(t, testDamagedBlockIsRepaired) }

func testDamagedBlockIsRepaired(t *testing.T) {
	often(t)
	p, cfg := planForReader(t, 0)
	own := &shelf{}
	r := p.open(t, 1, own)
	makeCheckpoints(t, r, 3)
	damagePage(t, p.Load(1).Dir, 5)
	loads, made := own.loads.Load(), r.Status().Checkpoints.Made
	if err := openFollower(t, cfg, &shelf{}).Barrier(within(t)); err != nil {
		t.Fatal(err)
	}
	vtime.Elapse(time.Minute)
	loads, made = own.loads.Load()-loads, r.Status().Checkpoints.Made-made
	if made != 1 || loads < 1 || loads > 2 {
		t.Errorf("the repair took %d checkpoints, which loaded %d pages", made, loads)
	}
}
