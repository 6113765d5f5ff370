package reconfig

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// lockWait is how long a process waits for another one that is updating a file in the same directory.
const lockWait = 2 * time.Second

// managers are the files that mark the cluster.toml beside them as managed by a replica, by operators, or by an overlay
// node. These replace it together with other files.
var managers = []string{config.NodeFile, OperatorsFile, "topology.toml"}

var errManaged = errors.New("load a copy in another directory to have it kept current")

// KeepCurrent saves a configuration that a follower has accepted in the file from which it was loaded, unless file is
// empty. A failure is only logged, because the process can continue.
func KeepCurrent(file string, next config.Cluster, book *addressbook.Book, log *slog.Logger) {
	if file != "" {
		warnUnsaved(file, next.Epoch, saveCluster(file, next, next.Encode(), book, lockWait), log)
	}
}

// KeepCurrent is the function of that name for a client, whose configuration may be from a later version.
func (c *Configuration) KeepCurrent(file string, book *addressbook.Book, log *slog.Logger) {
	if file != "" {
		warnUnsaved(file, c.Cluster.Epoch, saveCluster(file, c.Cluster, c.Encode(), book, lockWait), log)
	}
}

// OpenBook returns the address book of a client or follower that starts with c. It continues known, or else the book
// in the party's file, which may be empty. It updates that file when a moved member answers at its old address.
func OpenBook(c config.Cluster, known *addressbook.Book, file string, log *slog.Logger) *addressbook.Book {
	book := addressbook.New(c, cmp.Or(known, addressbook.Load(file)))
	if file != "" {
		book.OnSwitch = func() {
			if err := saveAddresses(file, c.ID, book); err != nil { // the book continues to try both addresses
				log.Debug("cannot save a replica's address", "file", file, "error", err)
			}
		}
	}
	return book
}

// saveAddresses updates the addresses in a file that has the book's epoch.
func saveAddresses(file string, cluster [32]byte, book *addressbook.Book) error {
	file, err := saveTarget(file)
	if err != nil {
		return err
	}
	unlock, err := LockDirectory(filepath.Dir(file), lockWait)
	if err != nil {
		return err
	}
	defer unlock()
	old, err := vfs.Stat(file)
	if err != nil || !old.Mode().IsRegular() {
		return err
	}
	text, err := fsutil.Read(file)
	if err != nil {
		return err
	}
	saved, err := ParseTolerant(file, text)
	if err != nil || saved.Cluster.ID != cluster || saved.Cluster.Epoch != book.Epoch() {
		return err
	}
	return replaceLike(file, book.Rewrite(text), old)
}

// CanKeepCurrent reports whether it is worth fetching an epoch's configuration for KeepCurrent, and logs why not.
func CanKeepCurrent(file string, epoch uint32, log *slog.Logger) bool {
	if file == "" {
		return false
	}
	target, err := saveTarget(file)
	if err == nil {
		err = probeDirectory(target)
	}
	warnUnsaved(file, epoch, err, log)
	return err == nil
}

func probeDirectory(file string) error {
	tmp, err := vfs.CreateTemp(filepath.Dir(file), "."+filepath.Base(file)+".new-")
	if err != nil {
		return err
	}
	return errors.Join(tmp.Close(), vfs.Remove(tmp.Name()))
}

func warnUnsaved(file string, epoch uint32, err error, log *slog.Logger) {
	switch {
	case errors.Is(err, errManaged): // the replica, the operator's commands or the overlay node update it
		log.Info("the new cluster configuration is not saved", "file", file, "epoch", epoch, "reason", err)
	case err != nil:
		log.Warn("cannot save the new cluster configuration; the next start may use the old one",
			"file", file, "epoch", epoch, "error", err)
	}
}

// saveTarget follows symbolic links, and refuses a managed file.
func saveTarget(file string) (string, error) {
	if err := managed(file); err != nil {
		return "", err
	}
	if target, err := vfs.EvalSymlinks(file); err == nil {
		file = target
	} else if _, missing := vfs.Lstat(file); missing == nil {
		return "", err // a dangling link
	}
	return file, managed(file)
}

// saveCluster atomically replaces a file that has an earlier epoch of the same cluster or a translation of next, or
// creates a missing one.
func saveCluster(file string, next config.Cluster, text []byte, book *addressbook.Book, wait time.Duration) error {
	file, err := saveTarget(file)
	if err != nil {
		return err
	}
	unlock, err := LockDirectory(filepath.Dir(file), wait)
	if err != nil {
		return err
	}
	defer unlock()
	var past PastVersions
	old, err := vfs.Stat(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case !old.Mode().IsRegular():
		return errors.New("it is not a regular file")
	default:
		saved, spans, err := loadSettings(file)
		if err == nil && saved.ID != next.ID {
			err = errors.New("it now describes another cluster, and was left unchanged")
		}
		if err != nil || LastOriginal(&saved) >= next.Epoch {
			return err
		}
		past = spans
		if saved.Epoch < next.Epoch {
			past = past.with(&saved, &next)
		}
	}
	if err := replaceLike(file, past.appendTo(book.Rewrite(text)), old); err != nil {
		return err
	}
	return fsutil.SyncFolder(filepath.Dir(file))
}

// loadSettings reads a file that is about to be replaced. It skips the listed keys, which would take each client
// milliseconds to parse after every change.
func loadSettings(file string) (config.Cluster, PastVersions, error) {
	whole, err := fsutil.ReadUpTo(file, maxCluster)
	if err != nil {
		return config.Cluster{}, nil, err
	}
	var text []byte
	for line := range bytes.Lines(whole) {
		key, quoted := bytes.CutPrefix(line, []byte(`  "`))
		if quoted && string(bytes.TrimLeft(key, "0123456789abcdef")) == "\",\n" {
			line = []byte("\n") // errors keep their line numbers
		}
		text = append(text, line...)
	}
	c, err := ParseTolerant(file, text)
	return c.Cluster, readSpans(text), err
}

// LockDirectory excludes other processes that update configuration files in a directory.
func LockDirectory(path string, wait time.Duration) (unlock func(), err error) {
	dir, err := vfs.Open(path)
	if err != nil {
		return nil, err
	}
	unlock = func() { _ = dir.Close() }
	if !lockDirectory(dir, wait) {
		unlock()
		return nil, fmt.Errorf("another process has locked %s", path)
	}
	return unlock, nil
}

// managed returns an error if a file is the cluster.toml of a directory with one of the managers.
func managed(file string) error {
	if filepath.Base(file) != config.ClusterFile {
		return nil
	}
	for _, name := range managers {
		if _, err := vfs.Lstat(filepath.Join(filepath.Dir(file), name)); err == nil {
			return fmt.Errorf("the %s beside it marks it as that of a replica, an operator or an overlay node; %w", name,
				errManaged)
		}
	}
	return nil
}

// replaceLike replaces a file with one that has the mode and, if permitted, the owner of old, which may be nil.
func replaceLike(file string, text []byte, old fs.FileInfo) error {
	tmp, err := vfs.CreateTemp(filepath.Dir(file), "."+filepath.Base(file)+".new-")
	if err != nil {
		return err
	}
	defer vfs.Remove(tmp.Name())
	mode := fs.FileMode(0o644)
	if old != nil {
		mode = old.Mode().Perm()
		copyOwner(tmp, old)
	}
	_, err = tmp.Write(text)
	if err = errors.Join(err, tmp.Chmod(mode), tmp.Sync(), tmp.Close()); err != nil {
		return err
	}
	return fsutil.Move(tmp.Name(), file)
}
