// Package fault is an in-memory disk for fault injection. It simulates torn writes, loss and reordering of unsynced
// data, a full disk, temporary and permanent I/O errors, slow operations, and truncated or stale files. It is
// deterministic: all faults follow from the random source that it is given.
package fault

import (
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/primebft/prime/storage/file"
)

// Page is how many bytes the disk writes at once; what of a write survives a loss of power is decided page by page.
const Page = 512

var (
	// ErrPower says that the disk has lost its power, until Restart.
	ErrPower = errors.New("the disk has no power")
	// ErrIO says that a write or sync failed as it was told to.
	ErrIO = errors.New("the disk cannot write")
)

// Disk is a disk with files. Make one with New. Its methods and files are safe for concurrent use; its fields may be
// read and set while nobody uses it.
type Disk struct {
	mu    sync.Mutex
	rng   *rand.Rand
	files map[string]*inode
	names map[string]*inode // as they are on the platter
	dirs  map[string]bool
	stale map[string]bool // folders whose last sync failed, and whose names have not changed since
	life  int
	off   bool

	// Operations counts the writes, syncs and other changes that the disk was asked for.
	Operations int
	// PowerFailsAt is the number of the operation at which the power goes, 0 for never. It is done in part, or not at all.
	PowerFailsAt int
	// SyncFailsAt is the number of the operation from which on a sync fails, 0 for never.
	SyncFailsAt int
	// FailsOnceAt is the number of the operation that fails with ErrIO if it is a write or a sync, 0 for none. After a
	// sync that failed the operating system takes for written what was not: programs still see it, further syncs
	// succeed, and it is lost when the power goes, even if it was written again; only another file can have it.
	FailsOnceAt int
	// Room is how many more bytes fit; -1 is no limit.
	Room int
}

var _ file.Disk = (*Disk)(nil)

// New returns an empty disk; rng decides what a loss of power or a failure leaves.
func New(rng *rand.Rand) *Disk {
	return &Disk{rng: rng, files: map[string]*inode{}, names: map[string]*inode{}, dirs: map[string]bool{},
		stale: map[string]bool{}, Room: -1}
}

// step counts an operation; it is false if the power goes during it, or is gone.
func (d *Disk) step() bool {
	if d.off {
		return false
	}
	d.Operations++
	if d.Operations == d.PowerFailsAt {
		d.off = true
	}
	return !d.off
}

// syncs counts a sync, and says whether it fails.
func (d *Disk) syncs() error {
	if !d.step() {
		return ErrPower
	}
	if d.SyncFailsAt > 0 && d.Operations >= d.SyncFailsAt || d.Operations == d.FailsOnceAt {
		return ErrIO
	}
	return nil
}

// PowerOff lets the power fail between two operations.
func (d *Disk) PowerOff() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.off = true
}

// Restart brings the power back. What was not synced is there, or not, or in part.
func (d *Disk) Restart() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.off, d.PowerFailsAt, d.SyncFailsAt, d.FailsOnceAt = false, 0, 0, 0
	d.life++
	files := map[string]*inode{}
	for _, name := range d.known() {
		seen, was := d.files[name], d.names[name]
		switch {
		case seen == was && seen != nil:
			files[name] = seen
		case d.rng.IntN(2) == 0 && seen != nil:
			files[name] = seen
		case was != nil:
			files[name] = was
		}
	}
	d.files, d.names, d.stale = files, map[string]*inode{}, map[string]bool{}
	for _, name := range d.known() {
		f := d.files[name]
		d.names[name] = f
		f.replace(f.survivors(d.rng))
	}
}

// known is every name that is or was in use, in order.
func (d *Disk) known() []string {
	names := slices.Collect(maps.Keys(d.files))
	for name := range d.names {
		if d.files[name] == nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// put gives a name to a file, or takes it from the one that had it: nil.
func (d *Disk) put(path string, f *inode) {
	if f == nil {
		delete(d.files, path)
	} else {
		d.files[path] = f
	}
	delete(d.stale, filepath.Dir(path))
}

// Damage changes one bit of a file, synced or not.
func (d *Disk) Damage(path string, offset int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.files[path]
	f.seen[offset] ^= 1
	f.replace(f.seen)
}

// Copy is the files below a folder as programs see them, by path: a backup.
func (d *Disk) Copy(dir string) map[string][]byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	files := map[string][]byte{}
	for path, f := range d.files {
		if strings.HasPrefix(path, dir+string(filepath.Separator)) {
			files[path] = slices.Clone(f.seen)
		}
	}
	return files
}

// Replace puts files in the place of all below a folder, durably: a backup that is put back, whole, or shorter if the
// files are.
func (d *Disk) Replace(dir string, files map[string][]byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, path := range d.known() {
		if strings.HasPrefix(path, dir+string(filepath.Separator)) {
			delete(d.files, path)
			delete(d.names, path)
		}
	}
	for path, content := range files {
		f := &inode{}
		f.replace(slices.Clone(content))
		d.files[path], d.names[path] = f, f
	}
}

// MakeDir implements file.Disk.
func (d *Disk) MakeDir(dir string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.off {
		return ErrPower
	}
	d.dirs[dir] = true
	return nil
}

// List implements file.Disk.
func (d *Disk) List(dir string) ([]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.off {
		return nil, ErrPower
	}
	var names []string
	for _, path := range d.known() {
		if filepath.Dir(path) == dir && d.files[path] != nil {
			names = append(names, strings.TrimPrefix(path, dir+string(filepath.Separator)))
		}
	}
	return names, nil
}

// Create implements file.Disk.
func (d *Disk) Create(path string) (file.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.step() {
		return nil, ErrPower
	}
	if d.files[path] != nil {
		return nil, fs.ErrExist
	}
	f := &inode{}
	d.put(path, f)
	return &handle{disk: d, inode: f, life: d.life}, nil
}

// Open implements file.Disk.
func (d *Disk) Open(path string) (file.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.off {
		return nil, ErrPower
	}
	if d.files[path] == nil {
		return nil, fs.ErrNotExist
	}
	return &handle{disk: d, inode: d.files[path], life: d.life}, nil
}

// Read implements file.Disk.
func (d *Disk) Read(path string, _ []byte) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.off {
		return nil, ErrPower
	}
	if d.files[path] == nil {
		return nil, fs.ErrNotExist
	}
	return slices.Clone(d.files[path].seen), nil
}

// Cut implements file.Disk.
func (d *Disk) Cut(path string, size int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.files[path]
	if f == nil && !d.off {
		return fs.ErrNotExist
	}
	err := d.syncs()
	if err == ErrPower {
		return err
	}
	f.cut(int(size))
	if err != nil {
		f.fail(d.rng)
		return err
	}
	f.settle()
	return nil
}

// Reserve implements file.Disk.
func (d *Disk) Reserve(path string, size int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.step() {
		return ErrPower
	}
	if err := d.take(int(size)); err != nil {
		return err
	}
	f := &inode{}
	f.write(make([]byte, size), 0)
	d.put(path, f)
	if err := d.syncs(); err != nil {
		return err
	}
	f.settle()
	return nil
}

// take takes room for so many bytes.
func (d *Disk) take(size int) error {
	switch {
	case d.Room < 0:
		return nil
	case size > d.Room:
		return syscall.ENOSPC
	}
	d.Room -= size
	return nil
}

// Rename implements file.Disk.
func (d *Disk) Rename(from, to string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.step() {
		return ErrPower
	}
	f := d.files[from]
	if f == nil {
		return fs.ErrNotExist
	}
	d.put(from, nil)
	d.put(to, f)
	return nil
}

// Remove implements file.Disk.
func (d *Disk) Remove(path string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.off {
		return ErrPower
	}
	if d.files[path] == nil {
		return fs.ErrNotExist
	}
	if !d.step() {
		return ErrPower
	}
	d.put(path, nil)
	return nil
}

// SyncDir implements file.Disk.
func (d *Disk) SyncDir(dir string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.syncs(); err != nil {
		d.stale[dir] = d.stale[dir] || errors.Is(err, ErrIO)
		return err
	}
	if d.stale[dir] { // the operating system believes that all is written
		return nil
	}
	for _, path := range d.known() {
		if filepath.Dir(path) != dir {
			continue
		}
		if f := d.files[path]; f != nil {
			d.names[path] = f
		} else {
			delete(d.names, path)
		}
	}
	return nil
}
