package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/storage/file"
)

// Each epoch has its own log directory, with two files beside it. For a separate log disk, LogDir is a mount point or a
// link. The logs of later epochs are then directories inside it, and links lead to them.

const (
	endSuffix  = ".end"
	ruleSuffix = ".rule"
)

// logName returns the name of an epoch's log directory. The first epoch has that of release 1.
func logName(epoch uint32) string {
	if epoch <= 1 {
		return LogDir
	}
	return fmt.Sprintf("%s-%d", LogDir, epoch)
}

// epochOfLog returns the epoch to whose log a directory entry belongs; 0 if it belongs to none.
func epochOfLog(name string) uint32 {
	name = strings.TrimSuffix(strings.TrimSuffix(name, endSuffix), ruleSuffix)
	number, _ := strconv.ParseUint(strings.TrimPrefix(name, LogDir+"-"), 10, 32)
	if epoch := max(uint32(number), 1); logName(epoch) == name {
		return epoch
	}
	return 0
}

// LogPaths returns the log directory of an epoch, and the file that records how far the log was synced.
func (d *Dir) LogPaths(epoch uint32) (dir, end string) {
	dir = d.join(logName(epoch))
	return dir, dir + endSuffix
}

// hasLog reports whether the log directory of an epoch exists. A dangling link is an error.
func (d *Dir) hasLog(epoch uint32) (bool, error) {
	dir, _ := d.LogPaths(epoch)
	if _, err := vfs.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err == nil, err
	}
	if link, err := vfs.Exists(dir); !link {
		return false, err
	}
	return false, fmt.Errorf("the write-ahead log directory %s is a link to a directory that does not exist: mount its "+
		"disk. If the disk is permanently lost, remove the link: the replica then gets a new key from its peers", dir)
}

// separateDisk reports whether LogDir is on its own disk, or was when later logs were placed in it. After a copy it
// may look like any directory, and still contain the current log.
func (d *Dir) separateDisk(entries []fs.DirEntry) (bool, error) {
	if !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == LogDir }) {
		return false, nil
	}
	if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return isLink(e) && epochOfLog(e.Name()) > 0 }) {
		return true, nil
	}
	return fsutil.Mounted(d.join(LogDir))
}

func isLink(e fs.DirEntry) bool { return e.Type()&fs.ModeSymlink != 0 }

// PlaceLog prepares the location of an epoch's log. If a separate log disk refuses a new log, the log stays in the
// data directory, and warnings says so.
func (d *Dir) PlaceLog(epoch uint32, warnings *health.List) error {
	if exists, err := d.hasLog(epoch); exists || err != nil || epoch <= 1 {
		return err
	}
	entries, err := vfs.ReadDir(d.path)
	if err != nil {
		return err
	}
	if separate, err := d.separateDisk(entries); !separate {
		return err
	}
	link, target := d.join(logName(epoch)), filepath.Join(LogDir, logName(epoch))
	if err = (file.System{}).MakeDir(d.join(target)); err == nil {
		err = vfs.Symlink(target, link)
	}
	if err != nil {
		warnings.Begin(health.Journal, fmt.Sprintf("the write-ahead log of epoch %d is in %s, not on the disk of %s, "+
			"because a directory could not be created there: %v. The replica retries in the next epoch",
			epoch, link, d.join(LogDir), err))
		return nil
	}
	warnings.End(health.Journal)
	return fsutil.SyncFolder(d.path)
}

// RemoveLogsBefore removes the logs of earlier epochs, including the remains of an interrupted removal.
func (d *Dir) RemoveLogsBefore(epoch uint32) error {
	if d.lock.Load() == nil {
		return errNotLocked
	}
	entries, err := vfs.ReadDir(d.path)
	if err != nil {
		return err
	}
	separate, err := d.separateDisk(entries)
	if err != nil {
		return err
	}
	var errs []error
	for _, e := range entries {
		switch name, of := e.Name(), epochOfLog(e.Name()); {
		case of == 0 || of >= epoch:
		case name == LogDir && separate: // it contains the later logs
			errs = append(errs, file.Clear(d.join(name)))
		default:
			errs = append(errs, d.removeLog(e))
		}
	}
	return errors.Join(errs...)
}

func (d *Dir) removeLog(e fs.DirEntry) error {
	if isLink(e) {
		// The link goes last, and only it leads a later start to what a power loss brings back on the other disk.
		err := vfs.RemoveAll(filepath.Join(d.path, LogDir, e.Name()))
		if err == nil {
			err = fsutil.SyncFolder(d.join(LogDir))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	d.mu.Lock()
	delete(d.files, e.Name())
	delete(d.born, e.Name())
	d.mu.Unlock()
	return vfs.RemoveAll(d.join(e.Name()))
}
