package snapshot

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/storage/file"
)

const testBlock = merkle.MinSize

// content is the head and application of a test checkpoint; the same seed gives the same.
func content(seed uint64, head, app int) (h, a []byte) {
	rng := rand.New(rand.NewPCG(seed, 7))
	b := make([]byte, head+app)
	for i := range b {
		b[i] = byte(rng.Uint32())
	}
	return b[:head], b[head:]
}

func mustOpen(t *testing.T, d file.Disk, o Options) *Store {
	t.Helper()
	o.Dir, o.Disk, o.BlockSize = "checkpoints", d, testBlock
	s, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// write makes a checkpoint.
func write(s *Store, ordinal uint64, head, app []byte) (merkle.Manifest, error) {
	w, err := s.Begin(ordinal)
	if err != nil {
		return merkle.Manifest{}, err
	}
	defer w.Abort()
	if _, err := w.Write(head); err != nil {
		return merkle.Manifest{}, err
	}
	if err := w.EndHead(); err != nil {
		return merkle.Manifest{}, err
	}
	if _, err := w.Write(app); err != nil {
		return merkle.Manifest{}, err
	}
	return w.Commit()
}

// same checks that a checkpoint has what was written.
func same(c *Checkpoint, head, app []byte) error {
	h, err := c.Head()
	if err != nil {
		return err
	}
	a, err := io.ReadAll(c.Application())
	if err != nil {
		return err
	}
	if !bytes.Equal(h, head) || !bytes.Equal(a, app) {
		return errors.New("it is not what was written")
	}
	return nil
}

func ordinals(s *Store) (all []uint64) {
	for _, m := range s.List() {
		all = append(all, m.Ordinal)
	}
	return all
}

// TestStore: on the real disk and in memory, checkpoints are there again after a restart, old ones go, pinned ones
// stay.
func TestStore(t *testing.T) {
	t.Parallel()
	for name, disk := range map[string]file.Disk{"files": file.System{}, "memory": NewMemory(1 << 20)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := Options{Dir: filepath.Join(t.TempDir(), "checkpoints"), Owner: [32]byte{1}, Disk: disk, BlockSize: testBlock}
			s, err := Open(o)
			if err != nil {
				t.Fatal(err)
			}
			for i := range uint64(4) {
				head, app := content(i, 700, 5000+int(i))
				m, err := write(s, 10*i+10, head, app)
				if err != nil {
					t.Fatal(err)
				}
				c := s.Find(m.Digest())
				if c == nil || c.Digest() != m.Digest() {
					t.Fatal("it is not found by its digest")
				}
				if err := same(c, head, app); err != nil {
					t.Fatal(err)
				}
			}
			w, err := s.Begin(50, 10)
			if err != nil {
				t.Fatal(err)
			}
			w.Abort()
			old, err := s.Get(10) // it was pinned
			if err != nil {
				t.Fatal(err)
			}
			if err := s.Keep(30, 20); err != nil {
				t.Fatal(err)
			}
			if got := ordinals(s); !slices.Equal(got, []uint64{20, 30, 40}) {
				t.Errorf("kept %v", got)
			}
			if _, err := old.Head(); !errors.Is(err, ErrGone) {
				t.Errorf("a removed one: %v", err)
			}
			if s, err = Open(o); err != nil {
				t.Fatal(err)
			}
			if got := ordinals(s); !slices.Equal(got, []uint64{20, 30, 40}) {
				t.Fatalf("after a restart: %v", got)
			}
			head, app := content(2, 700, 5002)
			c, err := s.Get(30)
			if err != nil {
				t.Fatal(err)
			}
			if err := same(c, head, app); err != nil {
				t.Error(err)
			}
			if _, err := s.Get(10); !errors.Is(err, ErrMissing) {
				t.Errorf("what is not there: %v", err)
			}
			if err := s.Keep(35); err != nil { // it was skipped here
				t.Fatal(err)
			}
			if got := ordinals(s); !slices.Equal(got, []uint64{30, 40}) {
				t.Errorf("kept %v", got)
			}
		})
	}
}

// TestUnstable: while nothing becomes stable, the oldest checkpoints go for new ones, but for those that are pinned.
func TestUnstable(t *testing.T) {
	t.Parallel()
	s := mustOpen(t, NewMemory(1<<20), Options{})
	for i := uint64(1); i <= 8; i++ {
		w, err := s.Begin(i, 2)
		if err != nil {
			t.Fatal(err)
		}
		_, err = w.Write([]byte("head"))
		head := w.EndHead()
		_, end := w.Commit()
		if err := errors.Join(err, head, end); err != nil {
			t.Fatal(err)
		}
	}
	if got := ordinals(s); !slices.Equal(got, []uint64{2, 5, 6, 7, 8}) {
		t.Errorf("kept %v", got)
	}
}

// TestPins: however many old checkpoints are wanted, only the newest few of them stay.
func TestPins(t *testing.T) {
	t.Parallel()
	s := mustOpen(t, NewMemory(1<<20), Options{})
	var pinned []uint64
	for i := uint64(1); i <= 12; i++ {
		head, app := content(i, 10, 100)
		if _, err := write(s, i, head, app); err != nil {
			t.Fatal(err)
		}
		if err := s.Keep(i, pinned...); err != nil {
			t.Fatal(err)
		}
		pinned = append(pinned, i)
	}
	if got := ordinals(s); !slices.Equal(got, []uint64{6, 7, 8, 9, 10, 11, 12}) {
		t.Errorf("kept %v", got)
	}
}

// TestUnstablePins: the same is true of those that are not stable.
func TestUnstablePins(t *testing.T) {
	t.Parallel()
	s := mustOpen(t, NewMemory(1<<20), Options{})
	var pinned []uint64
	for i := uint64(1); i <= 20; i++ {
		w, err := s.Begin(i, pinned...)
		if err != nil {
			t.Fatal(err)
		}
		_, err = w.Write([]byte("head"))
		head := w.EndHead()
		_, end := w.Commit()
		if err := errors.Join(err, head, end); err != nil {
			t.Fatal(err)
		}
		pinned = append(pinned, i)
	}
	if got := ordinals(s); !slices.Equal(got, []uint64{11, 12, 13, 14, 15, 16, 17, 18, 19, 20}) {
		t.Errorf("kept %v", got)
	}
}

// TestDamage: a bit that changed anywhere in a file is found, before or when the block is read, and the checkpoint is
// dropped.
func TestDamage(t *testing.T) {
	t.Parallel()
	head, app := content(1, 600, 3*testBlock+17)
	for at := 0; ; at += 97 {
		d := memfs.NewDisk(rand.New(rand.NewPCG(uint64(at), 1)))
		s := mustOpen(t, d, Options{})
		m, err := write(s, 10, head, app)
		if err != nil {
			t.Fatal(err)
		}
		list := filepath.Join("checkpoints", completeName(10))
		path, offset := list, at
		if inBlocks := at - int(s.kept[0].size()); inBlocks >= int(m.TotalBytes) {
			break
		} else if inBlocks >= 0 {
			path, offset = s.blocks.path(s.kept[0].leaves[inBlocks/testBlock]), inBlocks%testBlock
		}
		d.Damage(path, offset)
		var notes []string
		s, err = Open(Options{Dir: "checkpoints", Disk: d, BlockSize: testBlock, Note: func(n string) { notes = append(notes, n) }})
		if path == list && offset >= headerSize && offset < pageSize {
			continue // only an estimate is there
		}
		if err != nil {
			t.Fatalf("byte %d: %v", at, err)
		}
		if c := s.Find(m.Digest()); c != nil {
			if path == list {
				t.Errorf("byte %d: others would be given leaves that are wrong, and take this replica for a liar", at)
			}
			if err := same(c, head, app); !errors.Is(err, ErrDamaged) {
				t.Errorf("byte %d: %v", at, err)
			}
		}
		if len(s.List()) != 0 || len(notes) != 1 {
			t.Errorf("byte %d: %d checkpoints are left, %q", at, len(s.List()), notes)
		}
		if names, _ := d.List("checkpoints"); len(names) != 0 {
			t.Errorf("byte %d: %q are left", at, names)
		}
	}
}

// TestRefusals: files of another version or replica stop the replica, and say why.
func TestRefusals(t *testing.T) {
	t.Parallel()
	d := memfs.NewDisk(rand.New(rand.NewPCG(1, 1)))
	s := mustOpen(t, d, Options{Owner: [32]byte{1}})
	if _, err := write(s, 10, []byte("head"), nil); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(Options{Dir: "checkpoints", Disk: d, Owner: [32]byte{2}}); !errors.Is(err, ErrForeign) {
		t.Errorf("another replica: %v", err)
	}
	f, err := d.Open(filepath.Join("checkpoints", completeName(10)))
	if err != nil {
		t.Fatal(err)
	}
	other := append(binary.LittleEndian.AppendUint32(nil, Format+1), "another layout"...)
	if _, err := f.WriteAt(other, int64(len(magic))); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(Options{Dir: "checkpoints", Disk: d, Owner: [32]byte{1}}); !errors.Is(err, ErrVersion) ||
		!strings.Contains(err.Error(), "format 3") || !strings.Contains(err.Error(), completeName(10)) {
		t.Errorf("another version: %v", err)
	}
}

// TestFull: a full disk is named, leaves nothing behind, and the next checkpoint works when there is room again.
func TestFull(t *testing.T) {
	t.Parallel()
	head, app := content(1, 600, 20*testBlock)
	for room := 0; room < 16000; room += 611 {
		d := memfs.NewDisk(rand.New(rand.NewPCG(1, uint64(room))))
		s := mustOpen(t, d, Options{})
		d.SetRoom(room)
		if _, err := write(s, 10, head, app); !errors.Is(err, ErrFull) {
			t.Fatalf("room for %d bytes: %v", room, err)
		}
		if names, _ := d.List("checkpoints"); len(names)+blockFiles(s) != 0 {
			t.Fatalf("room for %d bytes: %q and %d blocks are left", room, names, blockFiles(s))
		}
		m := merkle.Manifest{Ordinal: 1, BlockSize: testBlock, TotalBytes: 40 * testBlock, Root: wire.Digest{1}}
		leaves := make([]wire.Digest, 40)
		for i := range leaves {
			leaves[i][0] = byte(i)
		}
		if _, err := s.Incoming(m, leaves); !errors.Is(err, ErrFull) {
			t.Fatalf("incoming, room for %d bytes: %v", room, err)
		}
		d.SetRoom(-1)
		if _, err := write(s, 20, head, app); err != nil {
			t.Fatal(err)
		}
	}
}

// TestPowerLoss: at every operation of the disk the power goes; whatever was committed is there and right, and nothing
// else is given out.
func TestPowerLoss(t *testing.T) {
	t.Parallel()
	for failsAt := 1; !powerLoss(t, Options{}, failsAt, 1); failsAt++ {
		for seed := range uint64(3) { // what of the last writes is lost
			powerLoss(t, Options{}, failsAt, seed+2)
		}
	}
}

// powerLoss has the power go at an operation, and reports whether all was done before.
func powerLoss(t *testing.T, o Options, failsAt int, seed uint64) (done bool) {
	t.Helper()
	state := func(ordinal uint64) (head, app []byte) {
		head, app = content(1, 300, 6*testBlock+int(ordinal%3))
		copy(app[testBlock*int(ordinal%5):], fmt.Sprint(ordinal))
		return head, app
	}
	d := memfs.NewDisk(rand.New(rand.NewPCG(uint64(failsAt), seed)))
	s := mustOpen(t, d, o)
	d.PowerFailsAt = d.Operations + failsAt
	kept := uint64(0)
	for i := uint64(1); i <= 5; i++ {
		head, app := state(i)
		if _, err := write(s, i, head, app); err == nil {
			kept = i
			_ = s.Keep(i) // the power may go
		}
	}
	done = d.Operations < d.PowerFailsAt
	d.Restart()
	s = mustOpen(t, d, o)
	if kept > 0 && !slices.Contains(ordinals(s), kept) {
		t.Fatalf("power fails at %d: ordinal %d was committed and is gone: %v", failsAt, kept, ordinals(s))
	}
	for range 2 { // and after another checkpoint
		for _, m := range s.List() {
			head, app := state(m.Ordinal)
			c, err := s.Get(m.Ordinal)
			if err != nil {
				t.Fatal(err)
			}
			err = same(c, head, app)
			if err != nil {
				t.Fatalf("power fails at %d: ordinal %d: %v", failsAt, m.Ordinal, err)
			}
		}
		names, _ := d.List("checkpoints")
		if len(names) != len(s.List()) {
			t.Fatalf("power fails at %d: %q are left", failsAt, names)
		}
		head, app := state(9)
		if _, err := write(s, 9, head, app); err != nil {
			t.Fatal(err)
		}
	}
	return done
}

// TestOnlyWhatDiffersIsWritten: a plain snapshot writes only the blocks that differ, also after a restart, and
// after another one was given up; and it is what it should be, however the sizes change.
//
//make:test-slow
func TestOnlyWhatDiffersIsWritten(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	d, o := &counting{Disk: NewMemory(1 << 30)}, Options{BlockSize: 4 * pageSize}
	s := openOn(t, d, o)
	head, app := content(1, 700, 100*pageSize)
	rng := rand.New(rand.NewPCG(1, 2))
	var ordinal uint64
	next := func(size int) (written int) {
		t.Helper()
		ordinal++
		for len(app) < size {
			app = append(app, byte(rng.Uint32()))
		}
		app = app[:size]
		app[rng.IntN(size)]++
		before := d.written
		m, err := write(s, ordinal, head, app)
		if err != nil {
			t.Fatal(err)
		}
		if err := same(s.Find(m.Digest()), head, app); err != nil {
			t.Fatalf("ordinal %d: %v", ordinal, err)
		}
		if err := s.Keep(ordinal); err != nil {
			t.Fatal(err)
		}
		return d.written - before
	}
	next(len(app))
	most := 2*pageSize + o.BlockSize // the header, the leaves, and one block
	for range 3 {
		if n := next(len(app)); n > most {
			t.Errorf("%d bytes were written", n)
		}
	}
	s = openOn(t, d, o)
	if n := next(len(app)); n > most {
		t.Errorf("%d bytes were written after a restart", n)
	}
	w, err := s.Begin(ordinal + 1)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(make([]byte, 8*pageSize)); err != nil {
		t.Fatal(err)
	}
	w.Abort()
	if n := next(len(app)); n > most {
		t.Errorf("%d bytes were written after one was given up", n)
	}
	for range 200 {
		next(1 + rng.IntN(120*pageSize))
	}
}

// openOn opens a store with blocks of any size.
func openOn(t *testing.T, d file.Disk, o Options) *Store {
	t.Helper()
	o.Dir, o.Disk = "checkpoints", d
	s, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// counting is a disk that counts what is written and read.
type counting struct {
	file.Disk
	written, read int
}

// Create implements file.Disk.
func (d *counting) Create(path string) (file.File, error) { return d.count(d.Disk.Create(path)) }

// Open implements file.Disk.
func (d *counting) Open(path string) (file.File, error) { return d.count(d.Disk.Open(path)) }

func (d *counting) count(f file.File, err error) (file.File, error) {
	if err != nil {
		return nil, err
	}
	return countedFile{f.(file.LargeFile), d}, nil
}

type countedFile struct {
	file.LargeFile
	disk *counting
}

// WriteAt implements io.WriterAt.
func (f countedFile) WriteAt(b []byte, offset int64) (int, error) {
	f.disk.written += len(b)
	return f.LargeFile.WriteAt(b, offset)
}

// ReadAt implements io.ReaderAt.
func (f countedFile) ReadAt(b []byte, offset int64) (int, error) {
	f.disk.read += len(b)
	return f.LargeFile.ReadAt(b, offset)
}
