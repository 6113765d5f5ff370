package datadir

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// trialDir exists only during the trial of a change, or after a crash in it.
const trialDir = "trial.tmp"

// removeTrial removes what a crash has left of a trial. After an error, the next trial does.
func (d *Dir) removeTrial() {
	_ = vfs.RemoveAll(d.join(trialDir))
	_ = vfs.RemoveAll(filepath.Join(d.path, LogDir, trialDir))
}

// ResetTrial removes the directory for a trial's files, and returns its path.
func (d *Dir) ResetTrial() string {
	d.removeTrial()
	return d.join(trialDir)
}

// TryEpoch returns why the directory could not enter an epoch whose first files have a size. It creates a directory and
// replaces a file there, as the start of an epoch does, and removes both again. Calls must not overlap.
func (d *Dir) TryEpoch(epoch uint32, bytes int) error {
	log, _ := d.LogPaths(epoch)
	if _, err := d.hasLog(epoch); err != nil {
		return err
	}
	if found, err := vfs.ReadDir(log); len(found) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot create the write-ahead log of epoch %d: %s exists already; move it away", epoch, log)
	}
	entries, err := vfs.ReadDir(d.path)
	if err != nil {
		return err
	}
	separate, err := d.separateDisk(entries)
	if err == nil {
		err = tryFile(d.join(trialDir), bytes)
	}
	if err == nil && separate {
		err = tryLogDisk(filepath.Join(d.path, LogDir, trialDir))
	}
	if err != nil {
		return fmt.Errorf("cannot write the files of epoch %d: %w; the data directory must be writable and have free space",
			epoch, err)
	}
	return nil
}

// tryLogDisk tries the first write to a log. If the disk refuses a directory, PlaceLog uses the data directory instead.
func tryLogDisk(dir string) error {
	if vfs.MkdirAll(dir, 0o700) != nil {
		return nil
	}
	return tryFile(dir, 64<<10)
}

func tryFile(dir string, bytes int) error {
	content := make([]byte, bytes)
	_, _ = rand.Read(content) // a file system might compress zeros
	err := vfs.MkdirAll(dir, 0o700)
	if err == nil {
		err = fsutil.Replace(filepath.Join(dir, "file"), content)
	}
	return errors.Join(err, vfs.RemoveAll(dir))
}
