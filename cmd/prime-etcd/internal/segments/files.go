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
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Damage is a file whose values are not those that were written. It is this machine's fault, and no request's.
type Damage struct{ Path string }

// Error implements error.
func (d *Damage) Error() string {
	return fmt.Sprintf("%s was damaged and has been removed; check the disk, and restart to restore the contents from a "+
		"checkpoint", d.Path)
}

func damaged(path string) error {
	_ = vfs.Remove(path) // if that fails, the next start says the same again
	return &Damage{path}
}

// unsynced ends the name of a file that no checkpoint has used yet, and that a loss of power may damage.
const unsynced = ".new"

// Files keeps segments out of the heap, in one folder. They are a cache: a segment that cannot be written stays in
// memory, and one that is not found comes from the checkpoint.
type Files struct {
	dir  string
	keep bool
	log  *slog.Logger

	verify func(file *os.File, written []byte) error // syncs a file and reads it back
	turns  chan struct{}                             // has a token for each segment that is settling

	mu       sync.Mutex
	synced   map[name]bool          // has every file; true if it has its final name
	settling map[name]chan struct{} // files that are not verified yet; closed when that has ended
	failing  bool
}

// OpenFiles takes a folder. With keep, files outlive the process; otherwise they have no name.
func OpenFiles(dir string, keep bool, log *slog.Logger) (*Files, error) {
	if err := vfs.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	found, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	f := &Files{dir: dir, keep: keep, log: log, synced: map[name]bool{}, settling: map[name]chan struct{}{},
		verify: fsutil.SyncAndCompare, turns: make(chan struct{}, mostSettling)}
	for _, file := range found {
		id, err := hex.DecodeString(file.Name())
		if err == nil && len(id) == len(name{}) {
			f.synced[name(id)] = true
		} else if filepath.Ext(file.Name()) == unsynced {
			_ = vfs.Remove(filepath.Join(dir, file.Name())) // it only takes room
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
	s.use(data)
	return nil
}

// use gives the segment a mapping, which ends with it.
func (s *segment) use(mapping []byte) {
	s.data = mapping
	runtime.AddCleanup(s, func(data []byte) { _ = syscall.Munmap(data) }, mapping)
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
	if err := vfs.Remove(f.path(id, synced)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		f.log.Warn("a file that is no longer needed cannot be removed", "error", err)
	}
	delete(f.synced, id)
	delete(f.settling, id)
}
