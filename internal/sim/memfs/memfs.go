// Package memfs is a vfs.FS in memory that injects faults. One FS stands for the disks of one machine.
//
// It guarantees little more than POSIX does. A file's data is durable after a sync of the file, and its name after a
// sync of its directory. Renames are atomic, and the changes of one directory reach the disk in order. After a failed
// sync, as on Linux, the data stays readable but no later sync writes it. Modes are durable at once, and not enforced.
//
// An FS has no goroutines, channels or timers, so it can pass from one testing/synctest bubble to another.
package memfs

import (
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/primebft/prime/internal/sys/vfs"
)

// ErrDown is the error of every call of a process that was killed or lost power.
var ErrDown = errors.New("the process has been killed")

// Op is an operation that is about to run.
type Op struct {
	N     int // counts the operations of the FS from 1
	Kind  vfs.Kind
	Path  string // for an open file, the path by which it was opened
	To    string // the new name, for a rename or a hard link
	Grows bool   // the operation needs space, even on a file system that overwrites in place
}

// FS is a file system in memory. It is safe for concurrent use.
type FS struct {
	// SegmentBytes is the size of log segments; 0 is the product's default. Set it before the FS is used.
	SegmentBytes int64

	mu      sync.Mutex // never held while the hook runs
	root    *inode
	pending []change // of directories, not yet durable, the oldest first
	open    map[*file]bool
	hook    func(Op) error
	ops     int
	kills   int
	down    bool
	weak    bool // it has the weaker guarantees of a Disk
}

var _ vfs.FS = (*FS)(nil)

// New returns a file system with one empty, durable directory. Mount it there with vfs.Mount.
func New(dir string) *FS {
	m := &FS{SegmentBytes: 64 << 10, root: newInode(fs.ModeDir|0o755, serial.Add(1)), open: map[*file]bool{}}
	m.makeDurable(dir)
	return m
}

// makeDurable creates a directory and its parents, unless they exist.
func (m *FS) makeDurable(dir string) *inode {
	at := m.root
	for _, name := range split(absolute(dir)) {
		if at.names[name] == nil {
			n := newInode(fs.ModeDir|0o755, at.device)
			at.names[name], at.syncedNames[name] = n, n
		}
		at = at.names[name]
	}
	return at
}

// SetDevice makes a new or empty directory the mount point of another disk. Renames and hard links cannot cross it.
func (m *FS) SetDevice(dir string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.makeDurable(dir).device = serial.Add(1)
}

// SegmentSize is called by vfs.SegmentBytes.
func (m *FS) SegmentSize() int64 { return m.SegmentBytes }

// SetHook sets the function that runs before every operation, on the caller's goroutine; nil removes it. The hook may
// block, call any method of the FS, or return an error with which the operation fails. A write that fails in this way
// applies its first half.
func (m *FS) SetHook(hook func(Op) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hook = hook
}

// admit numbers an operation and runs the hook. The caller holds mu, which is released meanwhile.
func (m *FS) admit(op Op) (err error) {
	if m.down {
		return ErrDown
	}
	m.ops++
	op.N = m.ops
	hook, kills := m.hook, m.kills
	if hook == nil {
		return nil
	}
	m.mu.Unlock()
	defer func() {
		m.mu.Lock()
		if m.kills != kills {
			err = ErrDown
		}
	}()
	return hook(op)
}

// OpenFiles returns the paths of the open files and directories, sorted.
func (m *FS) OpenFiles() (paths []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for f := range m.open {
		paths = append(paths, f.path)
	}
	slices.Sort(paths)
	return paths
}

// Files returns the paths of all regular files, sorted. Like Bytes and Damage, it is not an operation, and also works
// after Kill.
func (m *FS) Files() (paths []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.root.walk("/", func(path string, n *inode) {
		if n.mode.IsRegular() {
			paths = append(paths, path)
		}
	})
	slices.Sort(paths)
	return paths
}

// UsedBytes returns the memory that the content of all files takes after SyncAll.
func (m *FS) UsedBytes() (bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.root.walk("/", func(_ string, n *inode) { bytes += len(n.data.pages) * pageBytes })
	return bytes
}

// Bytes returns a copy of a file's content, or nil if there is no such file.
func (m *FS) Bytes(path string) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	p, err := m.find(path, true)
	if err != nil {
		return nil
	}
	b := make([]byte, p.node.data.size)
	p.node.data.read(b, 0)
	return b
}

// Damage flips the lowest bit of a byte.
func (m *FS) Damage(path string, offset int64) error { return m.Flip(path, offset, 1) }

// Flip inverts some bits of a byte, both in the cache and on the disk.
func (m *FS) Flip(path string, offset int64, mask byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	p, err := m.find(path, true)
	if err == nil && (offset < 0 || offset >= p.node.data.size) {
		err = fs.ErrInvalid
	}
	if err != nil {
		return pathError("damage", path, err)
	}
	for _, c := range []*content{&p.node.data, &p.node.synced} {
		if b := []byte{0}; c.read(b, offset) == 1 {
			c.write([]byte{b[0] ^ mask}, offset)
		}
	}
	return nil
}

// Clone returns an independent copy, as a new process would find it after a kill: with the same birth times and
// unsynced changes, but without a hook or open files. File content is shared until it is written.
func (m *FS) Clone() *FS {
	m.mu.Lock()
	defer m.mu.Unlock()
	copies := cloner{}
	c := &FS{SegmentBytes: m.SegmentBytes, root: copies.of(m.root), open: map[*file]bool{}}
	for _, edits := range m.pending {
		var copied change
		for _, e := range edits {
			copied = append(copied, edit{copies.of(e.dir), e.name, copies.of(e.node)})
		}
		c.pending = append(c.pending, copied)
	}
	return c
}

// cloner maps inodes to their copies.
type cloner map[*inode]*inode

func (copies cloner) of(n *inode) *inode {
	if n == nil || copies[n] != nil {
		return copies[n]
	}
	c := *n
	copies[n] = &c
	c.data, c.synced, c.dirty, c.locker = n.data.clone(), n.synced.clone(), maps.Clone(n.dirty), nil
	c.names, c.syncedNames = maps.Clone(n.names), maps.Clone(n.syncedNames)
	for _, names := range []map[string]*inode{c.names, c.syncedNames} {
		for name, child := range names {
			names[name] = copies.of(child)
		}
	}
	return &c
}

func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}

func pathError(op vfs.Kind, path string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: string(op), Path: path, Err: err}
}
