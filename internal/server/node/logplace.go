package node

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/storage/file"
)

// People put the log on a disk of its own: DIR/journal is a link to a folder there, or the disk is mounted there. The
// logs of later epochs are folders in that one then, and links lead to them. So one place says where all of them are.

// apart reports whether the first log of a folder is on a disk of its own, or was when later ones were put there.
// After the folder has been copied, or that disk has been replaced, it may look like any other folder, and has the
// running log.
func apart(dir string) bool {
	first := filepath.Join(dir, LogFolder)
	link, err := vfs.Lstat(first)
	if err != nil {
		return false
	}
	entries, err := vfs.ReadDir(dir)
	later := func(e fs.DirEntry) bool {
		return e.Type()&fs.ModeSymlink != 0 && strings.HasPrefix(e.Name(), LogFolder+"-")
	}
	return err != nil || link.Mode()&fs.ModeSymlink != 0 || fsutil.Mounted(first) ||
		slices.ContainsFunc(entries, later)
}

// placeLog makes room for the log of a new epoch where the first one is, and finds out whether the disk of one that
// there is already is missing.
func (n *Node) placeLog(folder string) error {
	dir := filepath.Join(n.cfg.Dir, folder)
	if _, err := vfs.Lstat(dir); err == nil {
		return checkLogLink(dir)
	}
	if folder == LogFolder || !apart(n.cfg.Dir) {
		return nil
	}
	there := filepath.Join(LogFolder, folder)
	err := (file.System{}).MakeDir(filepath.Join(n.cfg.Dir, there))
	if err == nil {
		err = vfs.Symlink(there, dir)
	}
	if err == nil {
		err = fsutil.SyncFolder(n.cfg.Dir)
	}
	if err != nil {
		n.troubles.Begin(health.Journal, fmt.Sprintf("the write-ahead log of epoch %d is in %s, not on the disk of %s, "+
			"because a directory could not be created there: %v. The replica retries in the next epoch",
			n.epoch, dir, filepath.Join(n.cfg.Dir, LogFolder), err))
		return nil
	}
	n.troubles.End(health.Journal)
	return nil
}

// checkLogLink refuses a log directory that is a dangling link.
func checkLogLink(dir string) error {
	link, err := vfs.Lstat(dir)
	if _, gone := vfs.Stat(dir); err == nil && link.Mode()&fs.ModeSymlink != 0 && errors.Is(gone, fs.ErrNotExist) {
		return fmt.Errorf("the write-ahead log directory %s is a link to a directory that does not exist: mount its "+
			"disk. If the disk is permanently lost, remove the link: the replica then gets a new key from its peers", dir)
	}
	return nil
}

// removeLog removes the log of an earlier epoch. What says where the logs are stays.
func removeLog(dir, folder string) error {
	path := filepath.Join(dir, folder)
	if folder == LogFolder && apart(dir) {
		return file.Clear(path)
	}
	if link, err := vfs.Lstat(path); err == nil && link.Mode()&fs.ModeSymlink != 0 {
		if err := vfs.RemoveAll(filepath.Join(dir, LogFolder, folder)); err != nil {
			return err
		}
	}
	return vfs.RemoveAll(path)
}
