package snapshot

import (
	"bytes"
	"cmp"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/storage/file"
)

// A checkpoint is mostly what the one before was. So the file of one that nobody needs any more is not removed but
// kept as a spare, and the next checkpoint is written over it: only what differs has to get to the disk. Hashing a
// state takes a fraction of the time that writing it does, and all updates wait for the last checkpoint of an epoch.

// mostSpares is how many spares are kept. Checkpoints do not go one by one: a start may need one for longer, or the
// next begins before it is stable, and two go together later. With a single spare, that would cost a whole file.
const mostSpares = 2

// spareNames is what the files of spares are called. Versions that do not know them remove them when they open the
// folder.
var spareNames = [mostSpares]string{"spare" + endWriting, "spare2" + endWriting}

// leastSpare is how many bytes a checkpoint has at least whose file becomes a spare: a small one is written anew as
// quickly.
const leastSpare = 8 << 20

// spare is a file that the next checkpoint is written over.
type spare struct {
	path   string
	file   file.LargeFile
	length int64         // bytes of the file, at most
	leaves []wire.Digest // of the blocks that it has

	ordinal uint64 // of the state in it
}

// retire disposes of a checkpoint that has left the store. The caller holds mu.
func (s *Store) retire(c *Checkpoint) error {
	m := c.manifest
	if int64(m.TotalBytes) < s.o.LeastSpare || int(m.BlockSize) != s.o.BlockSize || c.unreadable.Load() {
		return s.forget(c)
	}
	f := c.release()
	if f == nil {
		return s.remove(c.path)
	}
	p := &spare{c.path, f, fileSize(&m), c.leaves, m.Ordinal}
	if !s.addSpare(p) {
		return nil
	}
	path := s.freeSparePath()
	if err := s.disk.Rename(p.path, path); err != nil {
		s.spares = slices.DeleteFunc(s.spares, func(other *spare) bool { return other == p })
		s.waste(p)
		return nil
	}
	p.path = path
	return nil
}

// addSpare takes a spare up and removes the oldest if there are too many; false if that is this one. The caller holds
// mu.
func (s *Store) addSpare(p *spare) bool {
	s.spares = append(s.spares, p)
	slices.SortStableFunc(s.spares, func(a, b *spare) int { return cmp.Compare(a.ordinal, b.ordinal) })
	if len(s.spares) <= mostSpares {
		return true
	}
	oldest := s.spares[0]
	s.spares = slices.Delete(s.spares, 0, 1)
	s.waste(oldest)
	return oldest != p
}

// freeSparePath is a name that no spare has, while one of them has none yet. The caller holds mu.
func (s *Store) freeSparePath() (path string) {
	for _, name := range spareNames {
		if path = filepath.Join(s.o.Dir, name); s.spareAt(path) < 0 {
			break
		}
	}
	return path
}

func (s *Store) spareAt(path string) int {
	return slices.IndexFunc(s.spares, func(p *spare) bool { return p.path == path })
}

// takeSpare takes out the spare that a checkpoint is best written over, nil if there is none: the newest, or what an
// earlier try has left under its name. The caller holds mu.
func (s *Store) takeSpare(path string) *spare {
	if len(s.spares) == 0 {
		return nil
	}
	i := s.spareAt(path)
	if i < 0 {
		i = len(s.spares) - 1
	}
	p := s.spares[i]
	s.spares = slices.Delete(s.spares, i, i+1)
	return p
}

// dropSpares removes the spares, and reports whether there was one. The caller holds mu.
func (s *Store) dropSpares() bool {
	all := s.spares
	s.spares = nil
	for _, p := range all {
		s.waste(p)
	}
	return len(all) > 0
}

// waste removes a file that is of no use.
func (s *Store) waste(p *spare) {
	_ = p.file.Close() // nobody reads it
	if err := s.remove(p.path); err != nil {
		s.o.Note(fmt.Sprintf("%s cannot be removed: %v", p.path, err))
	}
}

// findSpare takes up a spare of an earlier life. All checkpoints have been found by then, for their names are digits:
// a loss of power may have left a file both names, and what is kept must not be written over.
func (s *Store) findSpare(path string) error {
	f, err := large(s.disk.Open(path))
	if err != nil {
		return s.remove(path)
	}
	m, leaves, err := load(f, s.o.Owner, s.o.Once)
	kept := slices.ContainsFunc(s.kept, func(c *Checkpoint) bool { return c.manifest.Ordinal == m.Ordinal })
	kept = kept || slices.ContainsFunc(s.spares, func(p *spare) bool { return p.ordinal == m.Ordinal })
	if err != nil || kept || int(m.BlockSize) != s.o.BlockSize {
		_ = f.Close() // nothing was written to it
		return s.remove(path)
	}
	s.addSpare(&spare{path, f, fileSize(&m), leaves, m.Ordinal})
	return nil
}

// reuse begins a checkpoint in the file of a spare; false if that cannot be used. Its name has to be another one for
// good before anything is written: after a loss of power nobody may take it for what it was.
func (w *Writer) reuse(p *spare) bool {
	if p == nil {
		return false
	}
	err := w.store.disk.Rename(p.path, w.path)
	if err == nil {
		p.path = w.path
		err = w.store.disk.SyncDir(w.store.o.Dir)
	}
	if err != nil {
		w.store.waste(p)
		return false
	}
	w.file, w.length, w.leaves = p.file, p.length, slices.Clone(p.leaves)
	w.same = newBits(len(w.leaves))
	return true
}

// over writes a block where a spare has another one: the pages that differ.
func (w *Writer) over(block []byte) error {
	w.old = append(w.old[:0], block...)
	if _, err := w.file.ReadAt(w.old, w.at); err != nil {
		return w.write(block, w.at)
	}
	differs := func(from int) bool {
		to := min(from+pageSize, len(block))
		return from < to && !bytes.Equal(block[from:to], w.old[from:to])
	}
	for from := 0; from < len(block); from += pageSize {
		to := from
		for differs(to) {
			to = min(to+pageSize, len(block))
		}
		if to == from {
			continue
		}
		if err := w.write(block[from:to], w.at+int64(from)); err != nil {
			return err
		}
		from = to // the page there is the same
	}
	return nil
}

func (w *Writer) write(b []byte, at int64) error {
	w.wrote += int64(len(b))
	_, err := w.file.WriteAt(b, at)
	return err
}

// keep makes a spare of what was written, if that is worth it and the disk has not failed. Its name stays one that is
// removed when the folder is opened: it is no checkpoint. The caller holds the store's mu.
func (w *Writer) keep() bool {
	length := max(w.length, w.at) // it may have been given up at the beginning of a large spare
	if w.failed || length-pageSize < w.store.o.LeastSpare {
		return false
	}
	w.store.addSpare(&spare{w.path, w.file, length, w.leaves, w.ordinal})
	return true
}

// Laid describes the result of Lay.
type Laid struct {
	Bytes    uint64 // that a checkpoint would have
	Differed int64  // bytes that the file did not have yet
	Kept     bool   // the next checkpoint is written over the file; a small one is removed instead
}

// Lay syncs the written data without making a checkpoint of it. The caller must then call Abort, also after an error.
func (w *Writer) Lay() (Laid, error) {
	m, _, err := w.builder.Finish()
	if err == nil {
		err = w.file.Sync()
		w.failed = err != nil
	}
	return Laid{m.TotalBytes, w.wrote, w.at-pageSize >= w.store.o.LeastSpare}, explain(err)
}

// TryRoom allocates a file for a checkpoint of a size, and removes it again.
func (s *Store) TryRoom(bytes int64) error {
	path := filepath.Join(s.o.Dir, "trial"+endWriting)
	f, err := Create(s.disk, path, bytes)
	if err == nil {
		s.waste(&spare{path: path, file: f})
	}
	return explain(err)
}

// put writes the next block.
func (w *Writer) put(block []byte, leaf wire.Digest) (err error) {
	if w.MayGrow != nil && w.at >= w.length {
		err = w.MayGrow()
	}
	switch i := w.count; {
	case err != nil:
	case i == len(w.leaves):
		w.leaves = append(w.leaves, leaf)
		err = w.write(block, w.at)
	case w.leaves[i] != leaf:
		w.leaves[i] = leaf
		err = w.over(block)
	default:
		w.same.set(i)
	}
	if err != nil {
		w.failed = true
		return err
	}
	w.count++
	w.at += int64(len(block))
	if w.at-w.begun < beginEvery {
		return nil
	}
	if w.Gentle {
		err = w.file.Sync()
		w.failed = err != nil
	} else {
		w.file.Begin(w.begun, w.at-w.begun)
	}
	w.begun = w.at
	return err
}

// checked is the blocks that were written now. Those that were there are checked when they are read.
func (w *Writer) checked(m *merkle.Manifest) bits {
	all := newBits(m.Count()).all(m.Count())
	for i := range min(m.Count(), 64*len(w.same)) {
		if w.same.has(i) {
			all.clear(i)
		}
	}
	return all
}

// Reusable returns the size of the largest file that the next checkpoint can be written over: a spare, or a checkpoint
// that the newest one will replace. It may wait for the disk.
func (s *Store) Reusable() (bytes uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.spares {
		bytes = max(bytes, uint64(p.length))
	}
	for _, c := range s.kept[:max(len(s.kept)-1, 0)] {
		bytes = max(bytes, c.manifest.TotalBytes)
	}
	return bytes
}
