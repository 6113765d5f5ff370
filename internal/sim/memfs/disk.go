package memfs

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/primebft/prime/internal/sys/vfs"
	wal "github.com/primebft/prime/storage/file"
)

// Disk is an FS of its own with the interface of storage/file, for logs and checkpoints. It needs no mount, its paths
// are relative, and all its faults follow from one random source.
//
// It guarantees even less than other file systems of this package. The changes of a directory reach the disk in any
// order. After a failed sync, writing a page again does not save it, and a directory is synced again only once it has
// changed.
//
// A Disk is safe for concurrent use, but its fields may be accessed only while no call runs.
type Disk struct {
	// Operations counts the writes, syncs and other changes.
	Operations int
	// PowerFailsAt is the operation that the power loss interrupts; 0: none. All calls then fail until Restart.
	PowerFailsAt int
	// FailsOnceAt is the operation that fails with syscall.EIO if it is a write or a sync; 0: none.
	FailsOnceAt int
	// Discard makes the files that are created from now on ignore writes, to save time if nothing will read them.
	Discard bool

	fs   *FS
	mu   sync.Mutex // for Operations, rng and room
	rng  *rand.Rand
	room int
}

var _ wal.Disk = (*Disk)(nil)

// NewDisk returns an empty disk.
func NewDisk(rng *rand.Rand) *Disk {
	d := &Disk{fs: New("/"), rng: rng, room: -1}
	d.fs.weak, d.fs.hook = true, d.count
	return d
}

// count is the hook. It leaves a power loss during a write to diskFile.WriteAt.
func (d *Disk) count(op Op) error {
	if !op.Kind.Mutates() {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.Operations++
	switch write := op.Kind == vfs.KindWrite; {
	case d.Operations == d.PowerFailsAt && !write:
		d.fs.Kill()
	case d.Operations == d.FailsOnceAt && (write || op.Kind == vfs.KindSync):
		return syscall.EIO
	}
	return nil
}

// SetRoom sets the number of bytes by which files may still grow; -1 is no limit.
func (d *Disk) SetRoom(bytes int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.room = bytes
}

// Limited reports whether SetRoom has set a limit.
func (d *Disk) Limited() bool { return d.room >= 0 }

// take uses up room, and returns the number of bytes that do not fit.
func (d *Disk) take(bytes int) (excess int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.room >= 0 && bytes > 0 {
		excess, d.room = max(0, bytes-d.room), max(0, d.room-bytes)
	}
	return excess
}

// PowerOff makes all calls fail until Restart.
func (d *Disk) PowerOff() { d.fs.Kill() }

// Restart loses or tears the unsynced changes, cancels the planned faults, and makes the disk usable again.
func (d *Disk) Restart() {
	d.fs.PowerLoss(d.rng)
	d.fs.Restart()
	d.PowerFailsAt, d.FailsOnceAt = 0, 0
}

// Damage flips the lowest bit of a byte that must exist.
func (d *Disk) Damage(path string, offset int) {
	if err := d.fs.Damage("/"+path, int64(offset)); err != nil {
		panic(err)
	}
}

// Copy returns the content of the files below a directory, by path.
func (d *Disk) Copy(dir string) map[string][]byte {
	files := map[string][]byte{}
	for _, path := range d.fs.Files() {
		if strings.HasPrefix(path, "/"+dir+"/") {
			files[path[1:]] = d.fs.Bytes(path)
		}
	}
	return files
}

// Replace durably replaces everything below a directory with the given files.
func (d *Disk) Replace(dir string, files map[string][]byte) {
	m := d.fs
	m.mu.Lock()
	defer m.mu.Unlock()
	top := m.makeDurable("/" + dir)
	m.pending = slices.DeleteFunc(m.pending, func(c change) bool { return c[0].dir == top })
	clear(top.names)
	clear(top.syncedNames)
	for path, content := range files {
		parent, name, n := m.makeDurable("/"+filepath.Dir(path)), filepath.Base(path), newInode(0o600, top.device)
		n.write(content, 0)
		n.sync()
		parent.names[name], parent.syncedNames[name] = n, n
	}
}

// MakeDir implements file.Disk.
func (d *Disk) MakeDir(dir string) error {
	return d.fs.at(Op{Kind: vfs.KindStat, Path: "/"}, true, func(place) error {
		d.fs.makeDurable("/" + dir)
		return nil
	})
}

// List implements file.Disk.
func (d *Disk) List(dir string) (names []string, err error) {
	entries, err := d.fs.ReadDir("/" + dir)
	for _, e := range slices.DeleteFunc(entries, fs.DirEntry.IsDir) {
		names = append(names, e.Name())
	}
	return names, err
}

func (d *Disk) open(path string, flag int) (wal.File, error) {
	f, err := d.fs.OpenFile("/"+path, flag, 0o600)
	if err != nil {
		return nil, err
	}
	return &diskFile{f.(*file), d, d.Discard && flag&os.O_CREATE != 0}, nil
}

// use opens a file for one function.
func (d *Disk) use(path string, flag int, do func(*diskFile) error) error {
	f, err := d.open(path, flag)
	if err != nil {
		return err
	}
	return errors.Join(do(f.(*diskFile)), f.Close())
}

// Create implements file.Disk.
func (d *Disk) Create(path string) (wal.File, error) {
	return d.open(path, os.O_RDWR|os.O_CREATE|os.O_EXCL)
}

// Open implements file.Disk.
func (d *Disk) Open(path string) (wal.File, error) { return d.open(path, os.O_RDWR) }

// Read implements file.Disk.
func (d *Disk) Read(path string, _ []byte) ([]byte, error) {
	if _, err := d.fs.Stat("/" + path); err != nil {
		return nil, err
	}
	return d.fs.Bytes("/" + path), nil
}

// Cut implements file.Disk.
func (d *Disk) Cut(path string, size int64) error {
	return d.use(path, os.O_RDWR, func(f *diskFile) error { return errors.Join(f.Truncate(size), f.Sync()) })
}

// Reserve implements file.Disk.
func (d *Disk) Reserve(path string, size int64) error {
	return d.use(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, func(f *diskFile) error {
		return errors.Join(f.Allocate(size), f.Sync())
	})
}

// Rename implements file.Disk.
func (d *Disk) Rename(from, to string) error { return d.fs.Rename("/"+from, "/"+to) }

// Remove implements file.Disk.
func (d *Disk) Remove(path string) error { return d.fs.Remove("/" + path) }

// SyncDir implements file.Disk.
func (d *Disk) SyncDir(dir string) error { return d.use(dir, os.O_RDONLY, (*diskFile).Sync) }

// diskFile is a file of a Disk.
type diskFile struct {
	*file
	disk    *Disk
	discard bool
}

var _ wal.LargeFile = (*diskFile)(nil)

func (f *diskFile) WriteAt(b []byte, offset int64) (int, error) {
	if f.discard {
		return len(b), nil
	}
	size, _ := f.Size()
	d := f.disk
	fits := max(0, len(b)-d.take(int(offset-size)+len(b)))
	d.mu.Lock()
	interrupted := d.Operations+1 == d.PowerFailsAt
	if interrupted {
		fits = d.rng.IntN(fits + 1)
	}
	d.mu.Unlock()
	n, err := f.file.WriteAt(b[:fits], offset)
	switch {
	case err == nil && interrupted:
		d.PowerOff()
		err = ErrDown
	case err == nil && n < len(b):
		err = syscall.ENOSPC
	}
	return n, err
}

func (f *diskFile) Size() (int64, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return f.node.data.size, f.ended
}

func (f *diskFile) Allocate(size int64) error {
	if f.disk.take(int(size)) > 0 {
		return syscall.ENOSPC
	}
	return f.Truncate(size)
}

func (f *diskFile) Begin(int64, int64) {}
