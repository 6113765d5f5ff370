package snapshot

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/internal/sys/vfs"
)

// wholeFile encodes stateAt as release 1.9.0 does, without the code under test.
func wholeFile(owner [32]byte, ordinal uint64) []byte {
	head, app := stateAt(ordinal)
	blocks := slices.Concat(head, make([]byte, testBlock-len(head)), app)
	b := merkle.NewBuilder(ordinal, testBlock, func([]byte, wire.Digest) error { return nil })
	_, _ = b.Write(head)
	_ = b.EndHead()
	_, _ = b.Write(app)
	m, leaves, _ := b.Finish()
	file := m.Append(append([]byte("primeckp\x01\x00\x00\x00"), owner[:]...))
	file = binary.LittleEndian.AppendUint32(file, crc32.Checksum(file, crc32.MakeTable(crc32.Castagnoli)))
	file = slices.Concat(file, make([]byte, 4096-len(file)), blocks)
	for _, leaf := range leaves {
		file = append(file, leaf[:]...)
	}
	return file
}

func writeWhole(t *testing.T, o Options, ordinal uint64) {
	t.Helper()
	check(t, vfs.WriteFile(filepath.Join(o.Dir, completeName(ordinal)), wholeFile(o.Owner, ordinal), 0o600))
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeAt(t *testing.T, s *Store, ordinal uint64) *Checkpoint {
	t.Helper()
	head, app := stateAt(ordinal)
	m, err := write(s, ordinal, head, app)
	check(t, err)
	return s.Find(m.Digest())
}

// flip damages a block in a store on a Memory.
func flip(s *Store, leaf wire.Digest) { s.disk.(*Memory).files[s.blocks.path(leaf)].from(7)[0] ^= 1 }

// TestOldFilesAndExport: a file of release 1.9.0 is read in place, and a transfer takes its blocks. Export leaves
// exactly the files that 1.9.0 would have written, each with its owner.
func TestOldFilesAndExport(t *testing.T) {
	t.Parallel()
	o := Options{Dir: t.TempDir(), BlockSize: testBlock, Owner: [32]byte{1}}
	writeWhole(t, o, 1)
	for _, name := range []string{"spare.writing", "spare2.writing", partialName(&merkle.Manifest{})} {
		check(t, os.WriteFile(filepath.Join(o.Dir, name), wholeFile(o.Owner, 7), 0o600))
	}
	s, err := Open(o)
	check(t, err)
	remote := writeAt(t, mustOpen(t, NewMemory(1<<20), Options{}), 4)
	n, err := s.Incoming(remote.manifest, remote.leaves)
	check(t, err)
	if took, err := fetch(n, remote, rand.New(rand.NewPCG(1, 1))); took != 1 || err != nil {
		t.Errorf("fetched %d blocks, want 1: %v", took, err)
	}
	s.SetOwner([32]byte{2})
	writeAt(t, s, 5)
	check(t, intact(s, 5))
	s.Close()
	for _, want := range []int{2, 0} {
		if converted, err := Export(Options{Dir: o.Dir}); converted != want || err != nil {
			t.Fatalf("converted %d checkpoints, want %d: %v", converted, want, err)
		}
	}
	for ordinal, owner := range map[uint64]byte{1: 1, 4: 1, 5: 2} {
		got, err := os.ReadFile(filepath.Join(o.Dir, completeName(ordinal)))
		if !bytes.Equal(got, wholeFile([32]byte{owner}, ordinal)) {
			t.Errorf("checkpoint %d is not in the format of 1.9.0: %v", ordinal, err)
		}
	}
	if entries, _ := os.ReadDir(o.Dir); len(entries) != 3 {
		t.Errorf("the directory has %v", entries)
	}
}

func TestExportWithoutSpaceChangesNothing(t *testing.T) {
	t.Parallel()
	d := NewMemory(3 * pageSize)
	writeAt(t, mustOpen(t, d, Options{}), 1)
	_, err := Export(Options{Dir: "checkpoints", Disk: d})
	if !errors.Is(err, ErrFull) || !strings.Contains(err.Error(), "need 1 MiB") {
		t.Errorf("got %v, want ErrFull with the size", err)
	}
	check(t, intact(mustOpen(t, d, Options{}), 1))
}

// TestDamagedSharedBlock: a reader that finds a damaged block removes all checkpoints that share it, and no other. The
// next checkpoint writes only that block, also after a restart.
func TestDamagedSharedBlock(t *testing.T) {
	t.Parallel()
	harms := map[string]func(*Store, wire.Digest){
		"flipped":   flip,
		"truncated": func(s *Store, leaf wire.Digest) { _ = s.disk.Cut(s.blocks.path(leaf), 5) },
		"missing":   func(s *Store, leaf wire.Digest) { _ = s.disk.Remove(s.blocks.path(leaf)) },
	}
	for name, harm := range harms {
		for _, restart := range []bool{false, true} {
			s := mustOpen(t, NewMemory(1<<20), Options{})
			first := writeAt(t, s, 1)
			writeAt(t, s, 2)
			writeAt(t, s, 4)
			harm(s, first.leaves[2]) // ordinal 2 has another block there
			if _, err := first.AppendBlock(nil, 2); !errors.Is(err, ErrDamaged) || s.Losses() != 1 {
				t.Fatalf("%s: got %v, want ErrDamaged", name, err)
			}
			if restart {
				s = mustOpen(t, s.disk, Options{})
			}
			if got := ordinals(s); !slices.Equal(got, []uint64{2}) {
				t.Errorf("%s: the store has %v, want 2", name, got)
			}
			head, app := stateAt(4)
			w := fill(t, s, 4, head, app)
			_, err := w.Commit()
			if _, written := w.Cost(); err != nil || written != testBlock {
				t.Errorf("%s: the repair wrote %d bytes: %v", name, written, err)
			}
			check(t, intact(s, 4))
			recount(t, s)
		}
	}
}

// fill writes a checkpoint, but does not commit it.
func fill(t *testing.T, s *Store, ordinal uint64, head, app []byte) *Writer {
	t.Helper()
	w, err := s.Begin(ordinal)
	check(t, err)
	_, err = w.Write(head)
	check(t, errors.Join(err, w.EndHead()))
	_, err = w.Write(app)
	check(t, err)
	return w
}

func TestOpenIgnoresListWithoutBlock(t *testing.T) {
	t.Parallel()
	s := mustOpen(t, NewMemory(1<<20), Options{})
	writeAt(t, s, 1)
	check(t, s.disk.Remove(s.blocks.path(writeAt(t, s, 2).leaves[3])))
	if got := ordinals(mustOpen(t, s.disk, Options{})); !slices.Equal(got, []uint64{1}) {
		t.Errorf("the store has %v, want 1", got)
	}
}

func TestDamageBetweenSharingAndCommit(t *testing.T) {
	t.Parallel()
	s := mustOpen(t, NewMemory(1<<20), Options{})
	first := writeAt(t, s, 1)
	head, app := stateAt(2)
	w := fill(t, s, 2, head, app)
	flip(s, first.leaves[0])
	_, found := first.Head()
	if _, err := w.Commit(); !errors.Is(found, ErrDamaged) || !errors.Is(err, ErrDamaged) {
		t.Fatalf("the reader got %v, and Commit %v", found, err)
	}
	writeAt(t, s, 2)
	check(t, intact(s, 2))
}

// TestTransferRepairsSharedBlock: a transfer verifies the local blocks, and its copy repairs the older checkpoint too.
func TestTransferRepairsSharedBlock(t *testing.T) {
	t.Parallel()
	s, remote := mustOpen(t, NewMemory(1<<20), Options{}), writeAt(t, mustOpen(t, NewMemory(1<<20), Options{}), 4)
	flip(s, writeAt(t, s, 1).leaves[1])
	n, err := s.Incoming(remote.manifest, remote.leaves)
	check(t, err)
	if took, err := fetch(n, remote, rand.New(rand.NewPCG(1, 1))); took != 2 || err != nil || len(s.List()) != 2 {
		t.Errorf("fetched %d blocks, want 2: %v", took, err)
	}
	check(t, intact(s, 4))
}

// TestSharedBlockOutlivesItsCheckpoint removes the only checkpoint with some blocks after a writer has shared them.
func TestSharedBlockOutlivesItsCheckpoint(t *testing.T) {
	t.Parallel()
	s := mustOpen(t, NewMemory(1<<20), Options{})
	writeAt(t, s, 1)
	writeAt(t, s, 2)
	check(t, s.Prune(2))
	head, app := stateAt(4)
	w := fill(t, s, 4, head, app)
	check(t, s.Sweep(t.Context()))
	_, err := w.Commit()
	check(t, errors.Join(err, intact(s, 4)))
}

// TestAbandonedWritersAreBounded: however many writers are abandoned, their blocks take one state's worth of space, and
// two more while nothing calls Sweep.
func TestAbandonedWritersAreBounded(t *testing.T) {
	t.Parallel()
	s := mustOpen(t, NewMemory(1<<20), Options{})
	count := len(writeAt(t, s, 1).leaves)
	for seed := range uint64(20) {
		head, app := content(2+seed, 300, (count-1)*testBlock)
		fill(t, s, 2, head, app).Abort()
		if files := blockFiles(s); files > (3+maxObsolete)*count {
			t.Fatalf("%d files for a state of %d blocks", files, count)
		}
	}
	check(t, s.Sweep(t.Context()))
	if recount(t, s); blockFiles(s) != 2*count {
		t.Errorf("%d files for a state of %d blocks", blockFiles(s), count)
	}
}

// TestUnusedBlocksMakeWay: on a disk for two states, the blocks of a sketch, of an obsolete checkpoint and of an
// interrupted transfer never fail a checkpoint or a transfer, and Reclaim deletes them without a running store.
func TestUnusedBlocksMakeWay(t *testing.T) {
	t.Parallel()
	const blocks = 100
	state := func(seed uint64) (head, app []byte) { return content(seed, 300, (blocks-1)*testBlock) }
	s := mustOpen(t, NewMemory(2*blocks*testBlock+6*pageSize), Options{})
	next := func(ordinal uint64) {
		t.Helper()
		head, app := state(ordinal)
		_, err := write(s, ordinal, head, app)
		check(t, errors.Join(err, s.Prune(ordinal)))
	}
	next(1)
	head, app := state(20)
	fill(t, s, 2, head, app).Abort()
	next(2)
	next(3)
	remote := origin(t, head, app)
	n, err := s.Incoming(remote.manifest, remote.leaves)
	check(t, err)
	for i := range blocks - 1 {
		block, _ := remote.AppendBlock(nil, i)
		_, err := n.Put(i, block)
		check(t, err)
	}
	n.Close()
	next(4)
	recount(t, s)

	s, err = Open(Options{Dir: t.TempDir(), BlockSize: testBlock, Owner: [32]byte{1}})
	check(t, err)
	count := len(writeAt(t, s, 1).leaves)
	fill(t, s, 2, head, app[:3*testBlock]).Abort()
	s.Close()
	if err := Reclaim(s.o.Dir, nil); err != nil || blockFiles(s) != count {
		t.Errorf("%d files for a state of %d blocks: %v", blockFiles(s), count, err)
	}
}

// TestNeeded: the estimate for the next checkpoint follows the changes, and survives a restart.
func TestNeeded(t *testing.T) {
	t.Parallel()
	s := mustOpen(t, NewMemory(1<<20), Options{})
	if size := writeAt(t, s, 1).manifest.TotalBytes; s.Needed() != size {
		t.Errorf("after the first checkpoint: %d bytes, want %d", s.Needed(), size)
	}
	if writeAt(t, s, 2); s.Needed() != 0 {
		t.Errorf("with a checkpoint that is about to be removed: %d bytes", s.Needed())
	}
	check(t, s.Keep(2))
	if got := mustOpen(t, s.disk, Options{}).Needed(); got != 2*testBlock+9 {
		t.Errorf("after a restart: %d bytes", got)
	}
}

// TestExportPowerLoss uses a disk on which the changes of different directories, and of one, survive independently.
func TestExportPowerLoss(t *testing.T) {
	t.Parallel()
	for at, reached := 1, true; reached; at++ {
		for seed := range uint64(4) {
			d := memfs.NewDisk(rand.New(rand.NewPCG(seed, uint64(at))))
			writeAt(t, mustOpen(t, d, Options{}), 1)
			d.PowerFailsAt = d.Operations + at
			_, _ = Export(Options{Dir: "checkpoints", Disk: d})
			reached = d.Operations >= d.PowerFailsAt
			d.Restart()
			if err := intact(mustOpen(t, d, Options{}), 1); err != nil {
				t.Fatalf("power fails at %d, seed %d: %v", at, seed, err)
			}
		}
	}
}

// TestSwappedLeaves: the root also proves the order of blocks that all exist.
func TestSwappedLeaves(t *testing.T) {
	t.Parallel()
	s := mustOpen(t, NewMemory(1<<20), Options{})
	c := writeAt(t, s, 1)
	slices.Reverse(c.leaves[1:3])
	check(t, writeFile(s.disk, c.path, c.write))
	if got := ordinals(mustOpen(t, s.disk, Options{})); len(got) != 0 {
		t.Errorf("the store has %v", got)
	}
}
