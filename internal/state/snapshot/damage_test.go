package snapshot

import (
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// Damage in several blocks must be repaired by the checkpoint that follows its detection.
func TestSeveralDamagedBlocks(t *testing.T) {
	t.Parallel()
	s := mustOpen(t, NewMemory(8<<20), Options{})
	head, app := content(1, 300, 40*testBlock)
	next := func(ordinal uint64) *Checkpoint {
		m, err := write(s, ordinal, head, app)
		check(t, errors.Join(err, s.Keep(ordinal)))
		return s.Find(m.Digest())
	}
	c := next(1)
	for _, leaf := range c.leaves[10:30] {
		flip(s, leaf)
	}
	for ordinal := uint64(2); same(c, head, app) != nil; ordinal++ {
		c = next(ordinal)
	}
	if s.Losses() > 1 {
		t.Errorf("the store lost all its checkpoints %d times, want once", s.Losses())
	}
}

// A writer whose recheck finds damage must not commit a checkpoint that shares the other blocks unverified.
func TestDamageFoundByRecheck(t *testing.T) {
	t.Parallel()
	s := mustOpen(t, NewMemory(8<<20), Options{})
	head, app := content(1, 300, 600*testBlock)
	m, err := write(s, 1, head, app)
	check(t, err)
	for _, leaf := range s.Find(m.Digest()).leaves {
		check(t, s.disk.Remove(s.blocks.path(leaf)))
	}
	for ordinal := uint64(2); ordinal < 12; ordinal++ {
		if m, err = write(s, ordinal, head, app); err == nil {
			check(t, errors.Join(s.Keep(ordinal), same(s.Find(m.Digest()), head, app)))
		}
	}
	check(t, err)
	check(t, same(s.Find(m.Digest()), head, app))
}

// An absent directory of blocks, as on a volume that is not mounted yet, must not destroy the lists.
func TestAbsentBlocksDirectory(t *testing.T) {
	t.Parallel()
	o := Options{Dir: t.TempDir(), BlockSize: testBlock}
	s, err := Open(o)
	check(t, err)
	writeAt(t, s, 1)
	s.Close()
	aside := filepath.Join(o.Dir, "aside")
	check(t, os.Rename(s.blocks.dir, aside))
	if s, err := Open(o); err == nil {
		s.Close()
	}
	check(t, os.Rename(aside, s.blocks.dir))
	s, err = Open(o)
	check(t, err)
	check(t, intact(s, 1))
}

func TestReclaimKeepsTheBlocksOfAnIncompleteList(t *testing.T) {
	t.Parallel()
	o := Options{Dir: t.TempDir(), BlockSize: testBlock}
	s, err := Open(o)
	check(t, err)
	block, aside := s.blocks.path(writeAt(t, s, 1).leaves[2]), filepath.Join(t.TempDir(), "aside")
	s.Close()
	check(t, os.Rename(block, aside))
	unrelated := s.blocks.path([32]byte{1})
	check(t, os.WriteFile(unrelated, nil, 0o600))
	check(t, Reclaim(o.Dir, func(string) {}))
	if _, err := os.Stat(unrelated); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a block of no list was kept: %v", err)
	}
	check(t, os.Rename(aside, block))
	s, err = Open(o)
	check(t, err)
	defer s.Close()
	check(t, intact(s, 1))
}

// The write-ahead log needs the space that a failed checkpoint has taken, also while a list is incomplete.
func TestFailedCheckpointBesideAnIncompleteListLeavesNoBlocks(t *testing.T) {
	t.Parallel()
	d := NewMemory(30 * pageSize)
	s := mustOpen(t, d, Options{})
	check(t, d.Remove(s.blocks.path(writeAt(t, s, 1).leaves[2])))
	s.Close()
	s = mustOpen(t, d, Options{})
	large := make([]byte, 100*pageSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(large)
	if _, err := write(s, 2, []byte("head"), large); !errors.Is(err, ErrFull) {
		t.Fatalf("got %v, want ErrFull", err)
	}
	if left, err := d.List(s.blocks.dir); len(left) > 0 || err != nil {
		t.Errorf("%d blocks are left: %v", len(left), err)
	}
}

// Export must not report success for a checkpoint that it has destroyed or copied with damage.
func TestExportRefusesDamage(t *testing.T) {
	t.Parallel()
	for name, harm := range map[string]func(*Store, *Checkpoint){
		"missing block": func(s *Store, c *Checkpoint) { check(t, s.disk.Remove(s.blocks.path(c.leaves[2]))) },
		"flipped bit":   func(s *Store, c *Checkpoint) { flip(s, c.leaves[2]) },
		"short list":    func(s *Store, c *Checkpoint) { check(t, s.disk.Cut(c.path, pageSize)) },
	} {
		d := NewMemory(1 << 20)
		s := mustOpen(t, d, Options{})
		writeAt(t, s, 1)
		harm(s, writeAt(t, s, 2))
		s.Close()
		before := maps.Clone(d.files)
		if _, err := Export(Options{Dir: "checkpoints", Disk: d}); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: got %v, want ErrDamaged", name, err)
		}
		if !maps.Equal(d.files, before) {
			t.Errorf("%s: Export has changed the files", name)
		}
	}
}

// An incomplete list must not return after a rollback, or outlast the next checkpoint.
func TestIncompleteListsAreRemoved(t *testing.T) {
	t.Parallel()
	s := mustOpen(t, NewMemory(1<<20), Options{})
	writeAt(t, s, 1)
	writeAt(t, s, 2)
	check(t, s.disk.Remove(s.blocks.path(writeAt(t, s, 3).leaves[0])))
	s = mustOpen(t, s.disk, Options{})
	want := func(names ...string) {
		t.Helper()
		if got, _ := s.disk.List(s.o.Dir); !slices.Equal(got, names) {
			t.Errorf("the files are %v, want %v", got, names)
		}
	}
	check(t, s.Undo(2))
	want(completeName(1), completeName(2))
	writeAt(t, s, 2)
	want(completeName(2))
	recount(t, s)
}

// The store must recover if the directory of blocks is deleted while it is open.
func TestBlocksDirectoryDeleted(t *testing.T) {
	t.Parallel()
	s, err := Open(Options{Dir: t.TempDir(), BlockSize: testBlock})
	check(t, err)
	c := writeAt(t, s, 1)
	check(t, os.RemoveAll(s.blocks.dir))
	_, _ = io.ReadAll(c.Application())
	for ordinal := uint64(2); ordinal < 6; ordinal++ {
		head, app := content(ordinal, 300, testBlock)
		_, err = write(s, ordinal, head, app)
	}
	check(t, err)
}

// A directory with a block's name must not prevent every checkpoint that has the block.
func TestDirectoryWithBlockName(t *testing.T) {
	t.Parallel()
	o := Options{Dir: t.TempDir(), BlockSize: testBlock}
	s, err := Open(o)
	check(t, err)
	path := s.blocks.path(writeAt(t, s, 1).leaves[0])
	s.Close()
	check(t, errors.Join(os.Remove(path), os.MkdirAll(filepath.Join(path, "content"), 0o700)))
	s, err = Open(o)
	check(t, err)
	writeAt(t, s, 2)
	check(t, intact(s, 2))
}
