package checkpoints

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/internal/sys/vfs"
)

func onDisk(t *testing.T) *Service {
	store, err := snapshot.Open(snapshot.Options{Dir: "c", Disk: snapshot.NewMemory(1 << 20)})
	if err != nil {
		t.Fatal(err)
	}
	s := &Service{store: store, agent: transfer.NewAgent(transfer.AgentOptions{}),
		o: Options{Storage: new(Storage), Troubles: health.New(slog.New(slog.DiscardHandler))}}
	s.o.Config.Dir, s.o.Config.Node.Storage.Mode = t.TempDir(), config.StorageDurable
	return s
}

// store writes a checkpoint of one block.
func store(t *testing.T, s *Service, ordinal uint64, content string) {
	t.Helper()
	w := must(s.store.Begin(ordinal, 1, 2, 3))
	must(w.Write([]byte(content)))
	must(w.Commit())
}

// smallDisk is a file system that reports another amount of free space.
type smallDisk struct {
	vfs.FS
	free uint64
}

func (d smallDisk) Space(string) (vfs.Capacity, error) { return vfs.Capacity{Free: d.free}, nil }

func setFree(s *Service, bytes uint64) (restore func()) {
	return vfs.Mount(s.o.Config.Dir, smallDisk{vfs.OS{}, bytes})
}

func TestRoomForTheNextCheckpoint(t *testing.T) {
	s := onDisk(t)
	want := func(text string) {
		t.Helper()
		if err := s.CheckRoom(); (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
			t.Errorf("got %v, want %q", err, text)
		}
	}
	want("")
	store(t, s, 1, "state")
	restore := setFree(s, 100)
	want("no disk space for its next checkpoint")
	restore()
	want("")

	s.o.Storage.Pins.Peer(time.Now(), 2, transfer.Request{Ordinal: 5})
	s.noteRoom(snapshot.ErrFull)
	s.space.freeThen = 1 << 60 // other tests change the free space
	if want("no disk space for its last checkpoint"); len(s.served()) != 0 {
		t.Error("a pin outlasts a full disk")
	}
	s.space.freeThen = 0 // as if the operator had freed space
	want("")
	if s.noteRoom(nil); len(s.served()) != 1 {
		t.Error("the pin has not returned")
	}
}

// TestUnusedBlocksYieldToTheLog: with 2 MiB left, a replica deletes the blocks of a sketch and of a checkpoint that a
// peer has pinned, without waiting for its next checkpoint. With ample space it keeps both.
func TestUnusedBlocksYieldToTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.mode = config.StorageDurable
		s := r.open(1)
		store(t, s, 1, "pinned")
		store(t, s, 2, "stable")
		s.o.Storage.Pins.Peer(time.Now(), 2, transfer.Request{Ordinal: 1})
		s.Known(s.At(2))
		sketch := must(s.store.Begin(3))
		must(sketch.Write([]byte("sketch")))
		must(sketch.Lay())
		sketch.Abort()
		for _, step := range []struct {
			free   uint64
			blocks int
		}{{1 << 30, 3}, {lowSpace - 1, 2}, {2 << 20, 1}} {
			restore := setFree(s, step.free)
			must(0, s.CheckRoom())
			synctest.Wait()
			restore()
			left := must(os.ReadDir(filepath.Join(s.o.Config.Dir, Directory, snapshot.BlocksDir)))
			if len(left) != step.blocks || !s.Has(2) {
				t.Errorf("with %d bytes free, %d blocks are left, want %d", step.free, len(left), step.blocks)
			}
		}
	})
}

// TestUnusedBlocksYieldToARestore: the blocks of an interrupted checkpoint stay only if the state fits beside them.
func TestUnusedBlocksYieldToARestore(t *testing.T) {
	s := onDisk(t)
	s.store = must(snapshot.Open(snapshot.Options{Dir: s.o.Config.Dir}))
	w := must(s.store.Begin(1))
	due := &delivery.Due{State: &effect.State{Ordinal: 1, Vector: make(wire.Vector, 4)}, Delivered: 1, Records: 1}
	must(0, Encode(w, 1, due, app.Bytes([]byte("state")), func() bool { return false }))
	m := must(w.Commit())
	w = must(s.store.Begin(2))
	must(w.Write([]byte("interrupted")))
	must(w.Lay())
	w.Abort()
	c := must(Lease(s.store, m.Digest()))
	for missing, want := range []int{m.Count() + 1, m.Count()} {
		restore := setFree(s, lowSpace+m.TotalBytes-uint64(missing))
		must(c.Open())
		restore()
		if left := must(os.ReadDir(filepath.Join(s.o.Config.Dir, snapshot.BlocksDir))); len(left) != want {
			t.Errorf("with %d bytes too few, %d blocks are left, want %d", missing, len(left), want)
		}
	}
}

func TestWarningOfWastefulCheckpoints(t *testing.T) {
	s := onDisk(t)
	vtime.Test(t, func(t *testing.T) {
		write := func(count int, after time.Duration, logged int, warns bool) {
			t.Helper()
			for range count {
				vtime.Elapse(after)
				s.Logged(logged)
				s.noteWritten(300 << 20)
			}
			if all := s.o.Troubles.All(); (len(all) == 1) != warns {
				t.Errorf("the warnings are %v", all)
			}
		}
		write(5, time.Hour, 1<<10, false)
		write(wastefulCount-1, 20*time.Second, 1<<20, false)
		write(1, 20*time.Second, 1<<20, true)
		write(1, 20*time.Second, 64<<20, false)
	})
}
