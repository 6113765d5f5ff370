// Package datadir owns the data directory of a replica. It reads the state files once, under the directory's lock, and
// keeps the resulting value current as it writes them. Files lists everything that the directory can contain.
//
// Three rules hold throughout:
//
//   - A file is absent only if the file system says that it does not exist. Any other error fails the operation.
//   - A file is replaced atomically, and is durable before the value changes.
//   - A change of several files is committed by one of them, and the next start completes it.
//
// The contents of the write-ahead log and of checkpoints belong to their own packages. operators.toml is read when it
// is needed, because operators install it while the replica runs.
//
// The directory is synced before it is read, because a killed process can leave a rename that is visible but not
// durable. Each JSON state file has a checksum, or a damaged digit would be a valid epoch or ordinal. Configuration
// files have none, because operators edit them. A damaged file in epochs is not fetched again, because the last one
// decides which peers the replica trusts. One file for all state would not do: operators read, create and archive
// several.
//
// These changes span several files:
//
//   - The next epoch is committed by epochs/N.json, and completed by the configuration files, cluster.toml last.
//   - State loss is committed by renewal.json, and completed by removing ending.json and writing the new key.
//   - A key rotation ends with epochs/N.json, and is completed by creating new, and removing the old keys and
//     renewal.json.
//   - A first start or an accepted copy is committed by started, and completed by removing new or moved.
package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/iolock"
	"github.com/primebft/prime/internal/sys/vfs"
)

// ErrStorage is prime.ErrStorage.
var ErrStorage = errors.New("write-ahead log cannot be used")

var errNotLocked = errors.New("the data directory is not locked by this replica")

// Dir is a data directory. It is safe for concurrent use, provided that each file has one writer at a time.
type Dir struct {
	path string
	lock atomic.Pointer[dirlock.Folder] // nil after Read or Close: nothing is written

	chain    *reconfig.Chain
	chainErr error
	trustErr error             // of reading recovery.RecordFile
	rosters  *succession.Store // nil before Resume
	pledged  pledge            // by an earlier run
	saving   iolock.Mutex      // held by SaveConfig

	checksFirstUse atomic.Bool // FirstUse has returned the record

	mu      sync.Mutex        // never held across I/O
	files   map[string][]byte // the entries of the directory; state files have their content
	born    map[string]int64  // the birth times of the state files; 0 if unknown
	keys    config.Keys
	former  *config.Cluster
	unsaved []content // see Adopt
}

// Open locks a directory until Close, and reads it. A damaged file is reported by the method that needs it.
func Open(path string) (*Dir, error) {
	lock, err := dirlock.LockReplica(path)
	if err != nil {
		return nil, err
	}
	// A killed process may have left names that are visible but would not survive a power loss.
	if err := fsutil.SyncFolder(path); err != nil {
		return nil, errors.Join(unreadable(err), lock.Release())
	}
	d, err := Read(path)
	if err != nil {
		return nil, errors.Join(err, lock.Release())
	}
	d.lock.Store(lock)
	return d, nil
}

// Read reads a directory in which a replica may be running. The result refuses to write.
func Read(path string) (*Dir, error) {
	d := &Dir{path: path, files: map[string][]byte{}, born: map[string]int64{}}
	entries, err := vfs.ReadDir(path)
	errs := []error{err}
	for _, e := range entries {
		errs = append(errs, d.readEntry(e.Name()))
	}
	if err := errors.Join(errs...); err != nil {
		return nil, unreadable(err)
	}
	if d.keys, err = config.ReadKeys(path); err != nil {
		return nil, err
	}
	d.chain, d.chainErr = reconfig.OpenChain(path)
	d.pledged, _ = d.pledge() // Pledge reports the damage
	return d, nil
}

func (d *Dir) readEntry(name string) (err error) {
	var text []byte
	switch f, _ := Lookup(name); {
	case f.state:
		text, d.born[name], err = readState(d.join(name))
	case name == formerFile:
		err = d.readFormer()
	}
	if errors.Is(err, fs.ErrNotExist) { // a running replica has just removed it
		return nil
	}
	d.files[name] = text
	if name == recovery.RecordFile && !errors.Is(err, fs.ErrPermission) { // prime recover must be able to replace it
		d.trustErr, err = err, nil
	}
	return err
}

func unreadable(err error) error {
	return fmt.Errorf("%w: cannot read the data directory: %w; check the disk and the owner of the file, then restart "+
		"the replica", ErrStorage, err)
}

// Close releases the lock. Later writes fail.
func (d *Dir) Close() error {
	if lock := d.lock.Swap(nil); lock != nil {
		return lock.Release()
	}
	return nil
}

// Situation returns what the configuration and the directory contribute to membership.Start.
func (d *Dir) Situation(cfg config.Config) (membership.Situation, error) {
	s, err := d.MarkerSituation(cfg)
	if err != nil {
		return s, err
	}
	s.New, s.Moved = d.has(config.NewFile), d.has(MovedFile)
	loss, err := d.Loss()
	if loss != nil {
		s.Rotation, s.Loss = d.rotation(cfg, loss), loss.extent()
		s.RecordedHere = loss.Born != 0 && loss.Born == d.birthOf(RenewalFile)
	}
	return s, err
}

// Joined reports whether the replica was added to a running cluster, or restored.
func (d *Dir) Joined() bool { return d.has(config.JoinedFile) }

// temporary matches the end of the name of a file that is being written.
var temporary = regexp.MustCompile(`(` + regexp.QuoteMeta(dirlock.TempSuffix) + `[0-9]+)+$`)

// Migrate adds the checksums that earlier releases do not write, and removes the temporary files of interrupted writes.
// The directory is usable whether or not it succeeds. The marker gets its checksum from Mark.
func (d *Dir) Migrate() error {
	var errs []error
	for _, name := range d.names() {
		base := temporary.ReplaceAllString(name, "")
		switch f, known := Lookup(base); {
		case known && base != name:
			errs = append(errs, d.remove(name))
		case f.state && name != dirlock.MarkerFile:
			if text, _ := d.text(name); lacksChecksum(text) {
				errs = append(errs, d.Write(name, text))
			}
		}
	}
	return errors.Join(errs...)
}

// Repair applies the remedy of each damaged state file for which that needs no operator. canRotate says that the
// replica gets a new key by itself. Without the record of a loss or of an epoch's end, it must not use its key again.
func (d *Dir) Repair(cfg config.Config, canRotate bool, log *slog.Logger) error {
	d.removeTrial()
	if _, damage := d.Usage(); damage != nil {
		log.Warn("removing a damaged file; the newest checkpoint shows how the application transfers state",
			"file", d.join(ApplicationFile))
		if err := d.remove(ApplicationFile); err != nil {
			return err
		}
	}
	name := RenewalFile
	_, damage := d.Loss()
	if damage == nil {
		name = EndingFile
		_, damage = d.Ending()
	}
	if damage == nil || !canRotate {
		return nil
	}
	return d.RecordLoss(cfg, membership.Loss{}, name+" was damaged")
}

// Write replaces a file of the table atomically and durably. A state file gets a checksum.
func (d *Dir) Write(name string, text []byte) error {
	return d.replace(name, func(int64) ([]byte, error) { return text, nil })
}

// replace is Write for content that depends on the birth time of its file.
func (d *Dir) replace(name string, encode func(born int64) ([]byte, error)) error {
	f, known := Lookup(name)
	lock := d.lock.Load()
	switch {
	case lock == nil:
		return errNotLocked
	case !known:
		return fmt.Errorf("%s is not a file of the data directory", name)
	}
	var state []byte
	var born int64
	err := lock.WriteStamped(name, func(at int64) ([]byte, error) {
		text, err := encode(at)
		if born = at; err != nil || !f.state {
			return text, err
		}
		state, err = addChecksum(text)
		return state, err
	})
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.files[name], d.born[name] = state, born
	return nil
}

// remove durably removes a file, if the directory has it.
func (d *Dir) remove(name string) error {
	if !d.has(name) {
		return nil
	}
	if d.lock.Load() == nil {
		return errNotLocked
	}
	err := vfs.Remove(d.join(name))
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = fsutil.SyncFolder(d.path)
	}
	if err != nil {
		return fmt.Errorf("cannot remove the file %q: %w; the data directory must be writable", name, err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.files, name)
	delete(d.born, name)
	return nil
}

// create lets another package write a file, and makes its name durable.
func (d *Dir) create(name string, write func() error) error {
	if d.lock.Load() == nil {
		return errNotLocked
	}
	if err := write(); err != nil {
		return err
	}
	if err := fsutil.SyncFolder(d.path); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.files[name] = nil
	return nil
}

func (d *Dir) join(name string) string { return filepath.Join(d.path, name) }

func (d *Dir) text(name string) (text []byte, exists bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	text, exists = d.files[name]
	return text, exists
}

func (d *Dir) birthOf(name string) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.born[name]
}

func (d *Dir) has(name string) bool {
	_, exists := d.text(name)
	return exists
}

func (d *Dir) names() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Sorted(maps.Keys(d.files))
}
