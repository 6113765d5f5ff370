package sqlite

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/vfs"
)

// lock excludes every other DB from the database at path, which need not exist, until vfs.CloseLocked or the end of
// the process. It then removes the temporary files that a crash has left.
//
// The lock has a file of its own. Closing a descriptor of the database would release all of SQLite's locks in this
// process, and on macOS a flock on the database would conflict with them.
func lock(path string) (vfs.File, error) {
	target, err := vfs.EvalSymlinks(path)
	if errors.Is(err, fs.ErrNotExist) {
		target, err = path, nil
	}
	if err != nil {
		return nil, err
	}
	f, err := vfs.OpenWith(target+"-lock", os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	err = vfs.TryLock(f)
	if err == nil {
		err = removeTemporaryFiles(target)
	}
	if err == nil {
		return f, nil
	}
	_ = f.Close() // nothing was written
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return nil, &config.Problem{File: path, What: "it is in use by another replica or follower",
			Remedy: "stop that one, or give each its own file"}
	}
	return nil, err
}

func removeTemporaryFiles(database string) error {
	dir, name := filepath.Split(database)
	temporary := regexp.MustCompile("^" + regexp.QuoteMeta(tempInfix) + "[A-Z2-7]{26,}(-wal|-shm)?$")
	entries, err := vfs.ReadDir(dir)
	for _, e := range entries {
		suffix, ours := strings.CutPrefix(e.Name(), name)
		if err == nil && ours && temporary.MatchString(suffix) {
			err = vfs.Remove(filepath.Join(dir, e.Name()))
		}
	}
	return err
}
