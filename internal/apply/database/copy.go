package database

import (
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sys/vfs"
)

// mostCopies is how many states of one cluster a directory may keep.
const mostCopies = 32

// saved is the copy of a state that the stream may yet repeat.
type saved struct {
	Point
	path    string
	resumed bool // the stream resumed at a time before the state's, so it is not that of recreated directories
}

// preserve precedes Clear, after which the stream continues at next. Unless that supersedes the state, there may be no
// other copy of it, so preserve saves one or returns an error. docs/spec/checkpoints.md has the rules.
func (s *Store) preserve(next Point) error {
	had, err := decode(s.last)
	unknown := len(s.last) == 1 // version 1.8.0 wrote no more for a distrusted state
	abandoned := s.state.Load() == unused || had.Epoch != 0 && s.ForcedSince != nil && s.ForcedSince(had.Epoch)
	passed := !next.At.Less(had.At)
	switch {
	case unknown:
	case err != nil || had.At == app.Position{} || !abandoned && passed && !s.Unverified:
		return nil
	case !abandoned && !passed && next.Epoch <= had.Epoch && next.Time != UnknownTime && next.Time > had.Time:
		return errOtherHistory(had.At, next.At)
	}
	taken, err := s.Guard.Snapshot(s.db.Snapshot)
	if err != nil && (unknown || s.Follower && errors.Is(err, app.ErrNoSnapshot)) {
		return nil // it is the rest of an interrupted Restore, or another form of the state, such as an index
	}
	prefix := fmt.Sprintf("database-%x-", s.cluster[:4])
	path := filepath.Join(s.Dir, fmt.Sprintf("%s%d-%x.gz", prefix, had.At.Ordinal, uint64(had.Time)))
	if err == nil {
		defer taken.Release()
	}
	if s.Dir == "" { // a service manager may erase a temporary directory at the next start
		return failure("it may have the only copy of the records up to %s, and cannot be saved without a data directory; "+
			"set follow.Config.DataDir, or %s", had.At, moveAside)
	}
	if err == nil {
		err = s.save(taken, path, prefix)
	}
	if err != nil {
		return failure("it may have the only copy of the records up to %s, and cannot be saved in %s: %w; correct that, "+
			"or %s", had.At, s.Dir, err, moveAside)
	}
	s.log.Warn("saved the snapshot of the application's database, which may be the only copy of its state", "file", path)
	known := s.chained && had.Time != UnknownTime // the socket tells neither the time nor the epoch of a checkpoint
	s.copy = saved{had.Point, path, known && !abandoned && next.Time <= had.Time}
	return nil
}

// save writes a compressed snapshot, unless its directory has too many other files with the prefix.
func (s *Store) save(taken app.Snapshot, path, prefix string) error {
	entries, err := vfs.ReadDir(filepath.Dir(path))
	if err := cmp.Or(err, s.checkAttached()); err != nil {
		return err
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return !strings.HasPrefix(e.Name(), prefix) })
	if len(entries) >= mostCopies {
		return fmt.Errorf("the directory has %d files named %s*, which you must remove first", len(entries), prefix)
	}
	return vfs.WriteDurably(path, func(to io.Writer) error {
		packer, _ := gzip.NewWriterLevel(to, gzip.BestSpeed) // the level is valid
		_, err := taken.WriteTo(packer)
		return errors.Join(err, packer.Close(), s.checkAttached())
	})
}

// repeatedBy reports whether a batch has the copy's last record.
func (c saved) repeatedBy(batch []app.Record) bool {
	return slices.ContainsFunc(batch, func(r app.Record) bool { return r.Position() == c.At && r.Time == c.Time })
}

// supersededBy reports whether a checkpoint has all of the copy's records. A later epoch may have discarded some.
func (c saved) supersededBy(p Point) bool { return c.resumed && p.Epoch == c.Epoch && !p.At.Less(c.At) }

// dropCopy removes the saved copy, if there is one. It logs at the level at which preserve has named the file.
func (s *Store) dropCopy() {
	if s.detached.Load() {
		return
	}
	if s.copy.path != "" && vfs.Remove(s.copy.path) == nil { // otherwise it only takes space
		s.log.Warn("removed the saved snapshot, because the application's database has all its records again",
			"file", s.copy.path)
	}
	s.copy = saved{}
}
