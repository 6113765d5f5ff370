package reader

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Names of a follower's directories.
const (
	temporaryPrefix = "prime-follower-" // in FollowerOptions.Dir
	keptName        = "follower"        // in FollowerOptions.DataDir
	checkpointsName = "checkpoints"     // in either
	journalName     = "records"         // in the latter
	positionName    = "position"        // likewise
)

// directory is the locked directory of a follower that can restore checkpoints.
type directory struct {
	path      string
	temporary bool
	lock      *dirlock.Folder
	store     *snapshot.Store
	journal   *journal      // nil if the directory is temporary
	position  *positionFile // likewise
}

// openDirectory creates a temporary directory, or opens the one in o.DataDir. It discards a copy that cannot be opened,
// such as one of another cluster.
func openDirectory(o *FollowerOptions) (d *directory, err error) {
	d = &directory{path: filepath.Join(o.DataDir, keptName), temporary: o.DataDir == ""}
	if d.temporary {
		d.path, err = vfs.MkdirTemp(o.Dir, temporaryPrefix)
	} else {
		err = fsutil.MakeDirs(d.path, 0o700)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot create the follower's directory: %w; choose a writable directory", err)
	}
	if d.lock, err = dirlock.Lock(d.path); err == nil {
		if err = d.open(o); err != nil {
			err = d.open(o) // one I/O error must not cost a transfer of the whole state
		}
		if hostFault(err) {
			err = fmt.Errorf("cannot open the follower's saved copy: %w; correct that, or remove %s to fetch the state again",
				err, d.path)
		} else if err != nil {
			o.Log.Warn("discarding the follower's saved copy; the state is fetched from the replicas", "why", err)
			err = errors.Join(vfs.RemoveAll(filepath.Join(d.path, checkpointsName)),
				vfs.RemoveAll(filepath.Join(d.path, journalName)), d.open(o))
		}
	}
	if err == nil && !d.temporary {
		d.position, err = openPosition(filepath.Join(d.path, positionName), o)
	}
	if err != nil {
		return nil, errors.Join(err, d.close())
	}
	return d, nil
}

// hostFault reports whether an error says nothing about the saved copy. A full disk does not count, because discarding
// the copy frees space.
func hostFault(err error) bool {
	errno, ok := errors.AsType[syscall.Errno](err)
	return ok && !slices.Contains([]syscall.Errno{syscall.ENOSPC, syscall.EDQUOT,
		syscall.ENOENT, syscall.EEXIST, syscall.ENOTDIR, syscall.EISDIR, syscall.ELOOP}, errno)
}

func (d *directory) open(o *FollowerOptions) (err error) {
	if !d.temporary {
		limit := max(leastJournalBytes, 4*int64(o.Cluster.Limits.CheckpointBytes))
		if d.journal, err = openJournal(filepath.Join(d.path, journalName), limit, o.Log); err != nil {
			return err
		}
	}
	if err := vfs.RemoveAll(filepath.Join(d.path, checkpointsName, SpoolName)); err != nil {
		return err
	}
	log := o.Log
	d.store, err = snapshot.Open(snapshot.Options{Dir: filepath.Join(d.path, checkpointsName), Owner: o.Cluster.ID,
		Note: func(what string) { log.Warn("checkpoints: " + what) }})
	return err
}

// close unlocks the directory, and removes it if it is temporary.
func (d *directory) close() (err error) {
	if d.store != nil {
		d.store.Close()
	}
	if d.journal != nil {
		d.journal.close()
	}
	if d.position != nil {
		d.position.close()
	}
	if d.temporary {
		err = vfs.RemoveAll(d.path)
	}
	if d.lock != nil {
		err = errors.Join(err, d.lock.Release())
	}
	return err
}

// ownDirectory reports whether this user may have created a directory. Those of root go to the owner of their parent.
func ownDirectory(info fs.FileInfo, parent string) bool {
	owner := func(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }
	around, err := vfs.Stat(parent)
	return owner(info) == os.Geteuid() || os.Geteuid() == 0 && err == nil && owner(info) == owner(around)
}

// removeAbandoned removes the temporary directories that this user's dead followers have left in parent.
func removeAbandoned(parent string, log *slog.Logger) {
	parent = cmp.Or(parent, os.TempDir())
	entries, _ := vfs.ReadDir(parent) // creating a directory there reports the error
	for _, e := range entries {
		number, named := strings.CutPrefix(e.Name(), temporaryPrefix)
		if !named || number == "" || strings.Trim(number, "0123456789") != "" || !e.IsDir() {
			continue
		}
		if info, err := e.Info(); err != nil || !ownDirectory(info, parent) {
			continue
		}
		path := filepath.Join(parent, e.Name())
		remove := func() error {
			log.Info("removing the files of a follower that has crashed", "directory", path)
			return vfs.RemoveAll(path)
		}
		var err error
		if lock, missing := vfs.Stat(filepath.Join(path, dirlock.LockFile)); missing == nil && lock.Size() > 0 {
			err = dirlock.Aside(path, remove) // a follower writes its process ID only after it has the lock
		}
		if _, gone := vfs.Lstat(path); err != nil && gone == nil && !errors.Is(err, dirlock.ErrInUse) {
			log.Warn("cannot remove the files of a follower that has crashed", "directory", path, "error", err)
		}
	}
}
