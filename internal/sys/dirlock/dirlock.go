// Package dirlock makes the start of a replica safe. It keeps two files in the replica's data directory: a lock that
// one process holds while it runs, and a start marker that is durable before the replica's first signature.
//
// A replica that restarts without a record of what it signed would reuse sequence numbers, and its peers would prove
// that it equivocated. A replica therefore does not start in a directory with a marker, unless the marker says that the
// replica has kept its state since its first start.
package dirlock

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Format is the version of the marker file that this package writes.
const Format = 1

// The names of the files in a replica's folder.
const (
	MarkerFile = "started"
	LockFile   = "lock"
)

var (
	// ErrUsed says that a replica has run in the folder before.
	ErrUsed = errors.New("data directory has been used before")
	// ErrInUse says that another process holds the folder.
	ErrInUse = errors.New("data directory in use")
)

// errForgetful is ErrUsed, by a replica that did not remember what it signed.
var errForgetful = forgetful{}

type forgetful struct{}

func (forgetful) Error() string { return ErrUsed.Error() }
func (forgetful) Unwrap() error { return ErrUsed }

// Info is what a marker records.
type Info struct {
	Format      int       `json:"format"`
	Cluster     string    `json:"cluster"` // cluster id in hex
	Replica     int       `json:"replica"`
	Incarnation uint32    `json:"incarnation"`
	Started     time.Time `json:"started"`
	Durable     bool      `json:"durable,omitempty"` // everything has been remembered since then
	// Epoch is the newest one whose log has been begun; 0 is 1. Release 1 neither writes nor reads it.
	Epoch uint32 `json:"epoch,omitempty"`
	// Born is when the marker's file was made, in nanoseconds since 1970, as the file system says; 0 if it
	// does not. The marker of a folder that was copied, or put back from a backup, is a younger file. Release
	// 1 neither writes nor reads it.
	Born int64 `json:"born,omitempty"`
}

// Folder is a replica's folder that this process has locked.
type Folder struct {
	dir    string
	lock   vfs.File
	info   Info // what the marker said
	used   bool
	copied bool
}

// Used reports whether a replica that remembers everything has run in the folder before.
func (f *Folder) Used() bool { return f.used }

// Copied reports whether the folder is a copy of the one in which the replica ran last, as far as the file
// system shows, and has not settled here. It cannot be seen whether the replica has run elsewhere since the copy was
// made.
func (f *Folder) Copied() bool { return f.copied }

// Lock takes the folder for this process until Release. It returns ErrInUse, with the holder's process id, if
// another process (or another replica of this one) has it, and ErrUsed, with the remedy, if the folder has a
// marker.
func Lock(dir string) (*Folder, error) { return lockFor(dir, false) }

// LockDurable is Lock for a replica that remembers everything: it may have run in the folder before, if it
// always did so.
func LockDurable(dir string) (*Folder, error) { return lockFor(dir, true) }

// LockForgetful is LockDurable for a replica that did not remember what it signed when it ran in the folder.
// It must sign nothing before it has a new key.
func LockForgetful(dir string) (*Folder, error) {
	f, err := lockFor(dir, true)
	if f == nil && errors.Is(err, errForgetful) {
		return lockAs(dir, func(f *Folder) error {
			if err := f.check(true); !errors.Is(err, errForgetful) {
				return err
			}
			return nil
		})
	}
	return f, err
}

// LockAgain is Lock for a replica that remembers nothing, in a cluster that can begin anew: it may have run in
// the folder before. It must sign nothing more in the epochs that it has begun there: see Begun.
func LockAgain(dir string) (*Folder, error) {
	return lockAs(dir, func(f *Folder) error {
		err := f.check(false)
		if err != nil && !f.info.Started.IsZero() {
			f.used = true
			return nil
		}
		return err
	})
}

// Aside does something in a folder in which no replica runs, and keeps others from starting meanwhile. It returns
// ErrInUse where one does.
func Aside(dir string, do func() error) error {
	f, err := lockAs(dir, func(*Folder) error { return nil })
	if err != nil {
		return err
	}
	return errors.Join(do(), f.Release())
}

func lockFor(dir string, durable bool) (*Folder, error) {
	return lockAs(dir, func(f *Folder) error { return f.check(durable) })
}

func lockAs(dir string, check func(*Folder) error) (*Folder, error) {
	lock, err := vfs.OpenFile(filepath.Join(dir, LockFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("cannot lock the data directory: %w; pass --dir a directory that exists and is writable", err)
	}
	f := &Folder{dir: dir, lock: lock}
	if err := vfs.TryLock(lock); err != nil {
		defer lock.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("%w: %s is locked by %s; stop it first", ErrInUse, dir, holder(lock))
		}
		return nil, fmt.Errorf("cannot lock %s: %w; the data directory must be on a file system that supports file locks",
			lock.Name(), err)
	}
	if err := check(f); err != nil {
		f.Release()
		return nil, err
	}
	if err := writePID(lock); err != nil {
		f.Release()
		return nil, fmt.Errorf("cannot write %s: %w", lock.Name(), err)
	}
	return f, nil
}

// check refuses a folder that has a marker, readable or not: an unreadable one may stand for signatures too.
// Only a replica that has remembered everything since its first start, and still does, may start again.
func (f *Folder) check(durable bool) error {
	path := filepath.Join(f.dir, MarkerFile)
	b, now, err := read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	when := "before"
	var info Info
	readable := err == nil && json.Unmarshal(b, &info) == nil && !info.Started.IsZero()
	if readable {
		when = "on " + info.Started.UTC().Format(time.RFC3339)
	}
	switch {
	case readable && info.Format != Format: // what it promises may mean something else
		return fmt.Errorf("%w: a replica was started in %s %s, and %s has format %d, but this version of Prime supports "+
			"only format %d. Start the replica with the version that wrote the file. Do not delete the file",
			ErrUsed, f.dir, when, path, info.Format, Format)
	case durable && info.Durable:
		f.used, f.info = true, info
		f.copied = info.Born != 0 && now != 0 && info.Born != now
		return nil
	case info.Durable:
		return fmt.Errorf("%w: a replica was started in %s %s and has been durable since; set storage.mode to \"durable\" "+
			"in node.toml", ErrUsed, f.dir, when)
	case durable:
		return fmt.Errorf("%w: a replica was started in %s %s and kept no record of what it signed, so it cannot become "+
			"durable now: it could equivocate, and its peers would prove it faulty. Replace it with `prime change "+
			"--replace-replica`, or create a new cluster with `prime init`. Do not delete %s", errForgetful, f.dir, when, path)
	}
	if readable {
		f.info = info
	}
	return fmt.Errorf("%w: a replica was started in %s %s and kept no record of what it signed; after a restart it "+
		"could equivocate, and its peers would prove it faulty. Set storage.mode to \"durable\" in node.toml: in a "+
		"cluster with rules 2 or later it then rejoins with a new key. If all replicas have stopped and lost their state, "+
		"add reset = \"automatic\" to each replica's cluster.toml, above [limits], and start them: the cluster is reset "+
		"to an empty state. Otherwise replace the replica with `prime change --replace-replica`, or create a new cluster "+
		"with `prime init`. Do not delete %s", ErrUsed, f.dir, when, path)
}

// CheckMarker returns the error of a start marker that prevents every start with a storage mode, without locking the
// directory. The marker of an ephemeral run is accepted: that replica may be running, or may get a new key.
func CheckMarker(dir string, durable bool) error {
	f := &Folder{dir: dir}
	if err := f.check(true); err != nil && !errors.Is(err, errForgetful) {
		return err
	}
	if f.used {
		return f.check(durable)
	}
	return nil
}

// read returns a file's content, and when it was made.
func read(path string) (b []byte, made int64, err error) {
	f, err := vfs.Open(path)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	if made, err = vfs.Born(f); err != nil {
		return nil, 0, err
	}
	b, err = io.ReadAll(f)
	return b, made, err
}

// Mark records durably that a replica has started here. It must return before the replica signs anything.
func (f *Folder) Mark(info Info) error {
	if info.Format = Format; info.Epoch == 1 {
		info.Epoch = 0 // as release 1 has it
	}
	err := f.write(MarkerFile, func(made int64) ([]byte, error) {
		info.Born = made
		b, err := json.MarshalIndent(info, "", "  ")
		return append(b, '\n'), err
	})
	if err != nil {
		return fmt.Errorf("cannot write the start marker: %w; the data directory must be writable and have free space", err)
	}
	return nil
}

// Begun reports whether the log of an epoch has been begun in the folder, by a replica that remembers
// everything.
func (f *Folder) Begun(epoch uint32) bool { return f.used && epoch <= max(f.info.Epoch, 1) }

// Settle records that a folder that was used before is where the replica runs from now on, in an epoch: it is
// no copy any more.
func (f *Folder) Settle(epoch uint32) error {
	if !f.copied && f.info.Born != 0 && f.Begun(epoch) {
		return nil
	}
	f.info.Epoch = epoch
	return f.Stay()
}

// Stay records that a folder is no copy any more, and nothing else.
func (f *Folder) Stay() error {
	err := f.Mark(f.info)
	f.copied = f.copied && err != nil
	return err
}

// Write puts a file into the folder whole or not at all, and returns when it would survive a loss of power.
func (f *Folder) Write(name string, b []byte) error {
	return f.write(name, func(int64) ([]byte, error) { return b, nil })
}

// write is Write for a file that may say when it was made.
func (f *Folder) write(name string, content func(made int64) ([]byte, error)) (err error) {
	temp, err := vfs.CreateTemp(f.dir, name+".tmp*")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			temp.Close()
			vfs.Remove(temp.Name())
		}
	}()
	made, err := vfs.Born(temp)
	if err != nil {
		return err
	}
	b, err := content(made)
	if err != nil {
		return err
	}
	if _, err = temp.Write(b); err != nil {
		return err
	}
	if err = temp.Sync(); err != nil {
		return err
	}
	if err = temp.Close(); err != nil {
		return err
	}
	if err = fsutil.Move(temp.Name(), filepath.Join(f.dir, name)); err != nil {
		return err
	}
	return fsutil.SyncFolder(f.dir)
}

// Release gives the folder back. The lock file stays: removing it would let two processes lock two files of
// one name.
func (f *Folder) Release() error {
	return f.lock.Close()
}

// writePID leaves this process's id for whoever finds the folder locked.
func writePID(lock vfs.File) error {
	if err := lock.Truncate(0); err != nil {
		return err
	}
	_, err := lock.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
	return err
}

// holder names the process that wrote the lock file, for people.
func holder(lock vfs.File) string {
	b := make([]byte, 32)
	n, _ := lock.ReadAt(b, 0)
	pid, err := strconv.Atoi(strings.TrimSpace(string(b[:n])))
	here, known := lockers(lock)
	switch {
	case known && len(here) == 0:
		return "a process in another container, or on another machine"
	case len(here) == 1:
		pid = here[0]
	case err != nil || known && !slices.Contains(here, pid):
		return "another process"
	}
	return "process " + strconv.Itoa(pid)
}
