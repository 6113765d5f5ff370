package fsutil

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/primebft/prime/internal/sys/vfs"
)

// LacksSpace reports whether an error is that of a full disk or an exhausted quota.
func LacksSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// DescribeFull returns the text of an error. If that reports a lack of space, the text begins with the file system of
// the error's path, or with that of dir if the error has no path.
func DescribeFull(err error, dir string) string {
	if !LacksSpace(err) {
		return err.Error()
	}
	verdict := "may be full"
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		dir, verdict = filepath.Dir(failed.Path), "is full"
	}
	if disk, err := DiskOf(dir); err == nil { // a failed transaction returns its space
		verdict += fmt.Sprintf(" (%d MiB were free after the failure)", disk.Free>>20)
	}
	return fmt.Sprintf("the file system at %s %s; %v", mountPoint(dir), verdict, err)
}

// mountPoint returns where the file system of a directory is mounted, or the nearest directory that it can examine.
func mountPoint(dir string) string {
	if absolute, err := filepath.Abs(dir); err == nil {
		dir = absolute
	}
	if target, err := vfs.EvalSymlinks(dir); err == nil {
		dir = target
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if mounted, err := Mounted(dir); mounted || err != nil {
			break
		}
	}
	return dir
}
