package snapshot

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sys/vfs"
)

// largeOrdinal has a state of more than two windows.
const largeOrdinal = 8

// stateAt is the content of a checkpoint. All share most blocks, and an ordinal's block returns three ordinals later.
func stateAt(ordinal uint64) (head, app []byte) {
	head, app = content(1, 300, 4*testBlock+9)
	if ordinal == largeOrdinal {
		_, app = content(1, 300, (2*windowBlocks+1)*testBlock)
	}
	app[testBlock*int(ordinal%3)]++
	copy(app[4*testBlock:], fmt.Sprint(ordinal))
	return head, app
}

// recount checks that the references are those of the store's lists. No writer may be active.
func recount(t *testing.T, s *Store) {
	t.Helper()
	want, got := map[wire.Digest]int32{}, map[wire.Digest]int32{}
	for _, c := range s.kept {
		for _, leaf := range c.shared() {
			want[leaf]++
		}
	}
	for _, p := range s.partial {
		for _, leaf := range p.leaves {
			want[leaf]++
		}
	}
	for leaf, entry := range s.blocks.all {
		if entry.refs != 0 {
			got[leaf] = entry.refs
		} else if !slices.Contains(s.blocks.loose, leaf) && !slices.Contains(s.blocks.obsolete, leaf) {
			t.Fatalf("block %v would never be deleted", leaf)
		}
	}
	if !maps.Equal(got, want) {
		t.Fatalf("the references are %v, want %v", got, want)
	}
}

// blockFiles returns the number of files in the directory of blocks.
func blockFiles(s *Store) int {
	names, _ := s.disk.List(s.blocks.dir)
	return len(names)
}

// intact checks that all checkpoints have their stateAt, and that the newest is not before an ordinal.
func intact(s *Store, least uint64) error {
	if all := ordinals(s); len(all) == 0 || slices.Max(all) < least {
		return fmt.Errorf("checkpoint %d was finished, and the store has %v", least, all)
	}
	for _, c := range slices.Clone(s.kept) {
		head, app := stateAt(c.manifest.Ordinal)
		if err := same(c, head, app); err != nil {
			return fmt.Errorf("checkpoint %d: %w", c.manifest.Ordinal, err)
		}
	}
	return nil
}

// workload uses every file operation of a store, and continues after errors as a replica does.
type workload struct {
	t        *testing.T
	options  Options
	remote   *Checkpoint // of ordinal 4
	finished uint64      // the newest checkpoint that the store has reported as durable
}

func (w *workload) write(s *Store, ordinal uint64) {
	head, app := stateAt(ordinal)
	if _, err := write(s, ordinal, head, app); err == nil {
		w.finished = max(w.finished, ordinal)
	}
	recount(w.t, s)
}

// run starts with a checkpoint of format 1 at ordinal 1.
func (w *workload) run() error {
	w.finished = 1
	s, err := Open(w.options)
	if err != nil {
		return err
	}
	n, err := s.Incoming(w.remote.manifest, w.remote.leaves)
	if err == nil {
		_, _ = n.Recover(2) // the transfer and the writers now store the same blocks
	}
	w.write(s, 2)
	_ = s.Keep(w.finished)
	if sketch, err := s.Begin(3); err == nil {
		_, app := stateAt(3)
		_, _ = sketch.Write(app)
		_ = s.Keep(w.finished)
		_, _ = sketch.Lay()
		sketch.Abort()
	}
	w.write(s, 3)
	if n != nil {
		if _, err := fetch(n, w.remote, rand.New(rand.NewPCG(1, 1))); err == nil {
			w.finished = 4
		}
		n.Close()
	}
	_ = s.Prune(w.finished)
	w.write(s, 5) // it shares an obsolete block
	_ = s.Keep(w.finished)
	s.Close()
	return nil
}

// large writes blocks while others are being synced.
func (w *workload) large() error {
	w.finished = 1
	s, err := Open(w.options)
	if err == nil {
		w.write(s, largeOrdinal)
		s.Close()
	}
	return err
}

// export is separate from run, because it would copy blocks that only the cache has.
func (w *workload) export() error {
	w.finished = 1
	s, err := Open(w.options)
	if err != nil {
		return err
	}
	w.write(s, 2)
	w.write(s, 5)
	s.Close()
	_, err = Export(w.options)
	return err
}

// check restarts the store on a disk. Nothing may be lost, and nothing may be left after the next checkpoint.
func (w *workload) check(disk *memfs.FS) error {
	defer vfs.Mount(w.options.Dir, disk)()
	s, err := Open(w.options)
	if err != nil {
		return err
	}
	defer s.Close()
	if err := intact(s, w.finished); err != nil {
		return err
	}
	head, app := stateAt(9)
	m, err := write(s, 9, head, app)
	if err := errors.Join(err, s.Keep(9)); err != nil {
		return err
	}
	if recount(w.t, s); len(disk.Files()) != 1+m.Count() {
		return fmt.Errorf("%q are left", disk.Files())
	}
	disk.PowerLoss(nil)
	disk.Restart()
	if s, err = Open(w.options); err != nil {
		return err
	}
	defer s.Close()
	return intact(s, 9)
}

// TestFaultAtEveryOperation: after a kill or an error at any file operation, with or without a later power loss, the
// store has the last checkpoint that it reported, all that it lists are intact, and no file is leaked.
//
//make:test-slow
func TestFaultAtEveryOperation(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	for name, fault := range map[string]func(*memfs.FS) error{"kill": memfs.Killed, "eio": memfs.EIO,
		"enospc": func(*memfs.FS) error { return syscall.ENOSPC }} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir()
			w := &workload{t: t, options: Options{Dir: root + "/checkpoints", BlockSize: testBlock}}
			remote := mustOpen(t, NewMemory(1<<20), Options{})
			w.write(remote, 4)
			w.remote = remote.kept[0]
			disk, faults := memfs.New(w.options.Dir), 0
			unmount := vfs.Mount(root, disk)
			writeWhole(t, w.options, 1)
			unmount()
			disk.SyncAll()
			check := func(after *memfs.FS, failed memfs.Op, err error) {
				faults++
				if failed.N == 0 && (err != nil || w.finished < 5) {
					t.Errorf("without a fault, checkpoint %d is the last: %v", w.finished, err)
				}
				for _, loss := range []*rand.Rand{nil, rand.New(rand.NewPCG(uint64(faults), 1))} {
					lost := after.Clone()
					lost.PowerLoss(loss)
					lost.Restart()
					if err := w.check(lost); err != nil {
						t.Fatalf("after %+v and a power loss: %v", failed, err)
					}
				}
				if err := w.check(after); err != nil {
					t.Fatalf("after %+v: %v", failed, err)
				}
			}
			disk.FailEach(root, fault, w.run, check)
			disk.FailEach(root, fault, w.export, check)
			disk.FailEach(root, fault, w.large, check)
			t.Logf("%d operations", faults)
		})
	}
}

// TestConcurrentSweepAndRead: blocks become obsolete and return, while other goroutines delete and read them. A reader
// may find its checkpoint gone, but never damaged.
func TestConcurrentSweepAndRead(t *testing.T) {
	t.Parallel()
	s := mustOpen(t, NewMemory(1<<20), Options{})
	var others sync.WaitGroup
	for ordinal := uint64(10); ordinal < 110; ordinal++ {
		c := writeAt(t, s, ordinal)
		check(t, errors.Join(intact(s, ordinal), s.Prune(ordinal)))
		others.Go(func() { _ = s.Sweep(t.Context()) })
		others.Go(func() {
			head, app := stateAt(ordinal)
			if err := same(c, head, app); err != nil && !errors.Is(err, ErrGone) {
				t.Error(err)
			}
		})
	}
	others.Wait()
	if recount(t, s); blockFiles(s) != len(s.kept[0].leaves) {
		t.Errorf("%d blocks are left", blockFiles(s))
	}
}
