package snapshot

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/storage/file"
)

// reserveBytes is the free space that new blocks leave to the write-ahead log and the application.
const reserveBytes = 8 << 20

// free returns the free bytes of the store's disk, and false if they are not known.
func (s *Store) free() (uint64, bool) {
	if _, real := s.disk.(file.System); !real {
		return 0, false
	}
	space, err := vfs.Space(s.o.Dir)
	return space.Free, err == nil
}

// checkReserve returns ErrFull if size more bytes would use the reserve. A small checkpoint leaves only as much as it
// takes, including the bytes that it has written, because it lets the replica truncate its log.
func (s *Store) checkReserve(size, written int64) error {
	if free, known := s.free(); known && free < uint64(size+min(reserveBytes, size+written)) {
		return fmt.Errorf("%w: the disk of %s is nearly full", ErrFull, s.o.Dir)
	}
	return nil
}

// withRoom calls do. If that lacks space, it deletes all unused blocks and calls it once more. The caller does not
// hold mu.
func (s *Store) withRoom(do func() error) error {
	err := explain(do())
	if errors.Is(err, ErrFull) {
		s.mu.Lock()
		s.unprotect() // a new checkpoint matters more than an incomplete one
		s.mu.Unlock()
		s.reclaim()
		err = explain(do())
	}
	return err
}

// reclaim is deleteUnused, but logs a failure.
func (s *Store) reclaim() {
	if err := s.deleteUnused(); err != nil {
		s.o.Note(fmt.Sprintf("cannot remove unused blocks: %v", err))
	}
}

// deleteUnused deletes all blocks that no checkpoint, writer or active transfer uses.
func (s *Store) deleteUnused() error {
	return errors.Join(s.DiscardUnused(), s.Sweep(context.Background()))
}

// DiscardUnused gives up interrupted transfers, and the blocks that are kept only because a later checkpoint may
// contain them. Sweep deletes the blocks.
func (s *Store) DiscardUnused() (failed error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range slices.Clone(s.partial) {
		if !p.active {
			failed = errors.Join(failed, s.discard(p))
		}
	}
	s.blocks.expire()
	return failed
}

// MakeRoom deletes the blocks without references if fewer bytes are free. Interrupted transfers stay.
func (s *Store) MakeRoom(bytes uint64) {
	if free, known := s.free(); !known || free >= bytes {
		return
	}
	s.blocks.expire()
	if err := s.Sweep(context.Background()); err != nil {
		s.o.Note(fmt.Sprintf("cannot remove unused blocks: %v", err))
	}
}

// Sweep deletes obsolete blocks until ctx ends. Some file systems take longer for that than for writing them.
func (s *Store) Sweep(ctx context.Context) error { return s.blocks.sweep(ctx, 0) }

// Reclaim deletes the unused blocks and interrupted transfers in a directory that no store has open. It needs no space.
// note is Options.Note.
func Reclaim(dir string, note func(string)) error {
	s, err := scan(Options{Dir: dir, Note: note, Once: func([32]byte) bool { return true }})
	if err != nil {
		return err
	}
	defer s.Close()
	return s.deleteUnused()
}

// Needed estimates the free space that the next checkpoint needs: the bytes that the newest did not share with another
// one, less those that the store can delete by then. It never waits for the disk.
func (s *Store) Needed() uint64 {
	unused := uint64(s.blocks.unused()) * uint64(s.o.BlockSize)
	s.index.Lock()
	defer s.index.Unlock()
	if len(s.kept) == 0 {
		return 0
	}
	newest := s.kept[len(s.kept)-1]
	needed := newest.fresh
	if len(s.kept) > 1 && newest.format == Format { // the blocks that it has replaced become obsolete
		now, before := newest.manifest.TotalBytes, s.kept[len(s.kept)-2].manifest.TotalBytes
		needed = min(needed, now-min(now, before))
	}
	return needed - min(needed, unused)
}

// Unshared returns the bytes of the newest checkpoint that were new when it was stored. It never waits for the disk.
func (s *Store) Unshared() uint64 {
	if c := s.newest(); c != nil {
		return c.fresh
	}
	return 0
}

// TryRoom allocates a file for a checkpoint of a size, and removes it again.
func (s *Store) TryRoom(bytes int64) error {
	path := filepath.Join(s.o.Dir, "trial"+endWriting)
	f, err := Create(s.disk, path, bytes)
	if err == nil {
		err = errors.Join(f.Close(), remove(s.disk, path))
	}
	return explain(err)
}
