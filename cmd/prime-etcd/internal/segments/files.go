package segments

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"

	"github.com/primebft/prime/app"
)

// Damage is a file whose values are not those that were written. It is this machine's fault, and no request's.
type Damage struct{ Path string }

// Error implements error.
func (d *Damage) Error() string {
	return fmt.Sprintf(
		"%s was damaged and has been removed; restart the replica to restore the contents from its checkpoint", d.Path)
}

func damaged(path string) error {
	_ = os.Remove(path) // if that fails, the next start says the same again
	return &Damage{path}
}

// unsynced ends the name of a file that a loss of power may damage.
const unsynced = ".new"

// Files keeps segments out of the heap, in one folder. They are a cache: a segment that cannot be written stays in
// memory, and one that is not found comes from the checkpoint.
type Files struct {
	dir  string
	keep bool
	log  *slog.Logger

	mu      sync.Mutex
	synced  map[name]bool // has every file
	failing bool
}

// OpenFiles takes a folder. With keep, files outlive the process; otherwise they have no name.
func OpenFiles(dir string, keep bool, log *slog.Logger) (*Files, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	found, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	f := &Files{dir: dir, keep: keep, log: log, synced: map[name]bool{}}
	for _, file := range found {
		id, err := hex.DecodeString(file.Name())
		if err == nil && len(id) == len(name{}) {
			f.synced[name(id)] = true
		} else if filepath.Ext(file.Name()) == unsynced {
			_ = os.Remove(filepath.Join(dir, file.Name())) // it only takes room
		}
	}
	return f, nil
}

func (f *Files) path(id name, synced bool) string {
	if synced {
		return filepath.Join(f.dir, hex.EncodeToString(id[:]))
	}
	return f.path(id, true) + unsynced
}

// adopt makes a segment of bytes that are known to be right.
func (f *Files) adopt(id name, data []byte) *segment {
	s := &segment{name: id, data: data, pages: make([]app.Page, len(data)/app.PageBytes)}
	s.checked.Store(true)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.remove(id) // it may be mapped, so it is not written over
	path := f.path(id, false)
	err := os.WriteFile(path, data, 0o600)
	if err == nil {
		err = s.mapFile(path)
	}
	if err != nil && !f.failing {
		f.log.Warn("cannot write keys and values to disk; keeping them in memory", "error", err)
	}
	if f.failing = err != nil; f.failing || !f.keep {
		_ = os.Remove(path) // the next start does, if this fails
	} else {
		f.synced[id] = false
	}
	return s
}

// mapFile lets the segment have a file's bytes for as long as anybody has the segment.
func (s *segment) mapFile(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	size := len(s.pages) * app.PageBytes
	if info, err := file.Stat(); err != nil || info.Size() != int64(size) {
		return errors.Join(err, fmt.Errorf("%s does not have %d bytes", path, size))
	}
	data, err := syscall.Mmap(int(file.Fd()), 0, size, syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		return err
	}
	s.data = data
	runtime.AddCleanup(s, func(data []byte) { _ = syscall.Munmap(data) }, data)
	return nil
}

// find is a segment that an earlier process has left; nil if there is none.
func (f *Files) find(id name, pages int) *segment {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := &segment{name: id, pages: make([]app.Page, pages), path: f.path(id, true)}
	if !f.synced[id] || s.mapFile(s.path) != nil || !s.named() {
		return nil
	}
	return s
}

// sync lets a segment's file outlive the process. Nothing is lost if that fails.
func (f *Files) sync(id name) {
	pending := func() bool {
		synced, has := f.synced[id]
		return has && !synced
	}
	f.mu.Lock()
	var file *os.File
	if pending() {
		file, _ = os.Open(f.path(id, false))
	}
	f.mu.Unlock()
	if file == nil {
		return
	}
	defer file.Close()
	synced, err := file.Stat()
	if err != nil || file.Sync() != nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	named, _ := os.Stat(f.path(id, false)) // a Restore may have written it anew meanwhile
	if pending() && os.SameFile(synced, named) && os.Rename(f.path(id, false), f.path(id, true)) == nil {
		f.synced[id] = true
	}
}

// Sweep removes the files of all segments but those of a state.
func (f *Files) Sweep(s *State) {
	used := make(map[name]bool, len(s.sealed))
	for _, p := range s.sealed {
		used[p.name] = true
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for id := range f.synced {
		if !used[id] {
			f.remove(id)
		}
	}
}

// remove removes a segment's file. The caller holds mu.
func (f *Files) remove(id name) {
	synced, has := f.synced[id]
	if !has {
		return
	}
	if err := os.Remove(f.path(id, synced)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		f.log.Warn("a file that is no longer needed cannot be removed", "error", err)
	}
	delete(f.synced, id)
}
