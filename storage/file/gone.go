package file

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/primebft/prime/internal/sys/vfs"
)

// ErrGone means that the file to which a log is written was deleted, moved or replaced while it was open. Writes to it
// still succeed, but the next Open would not find them.
var ErrGone = errors.New("the log was deleted, moved or replaced while it was open")

// identify returns the identity of an open file of the System disk; nil for any other.
func identify(f File) fs.FileInfo {
	if s, ok := f.(*systemFile); ok {
		if info, err := s.Stat(); err == nil {
			return info
		}
	}
	return nil
}

// Check returns ErrGone if the path of the newest segment no longer leads to the open file. Commit checks this after
// every sync. Check must not be called concurrently with Commit.
func (l *Log) Check() error {
	if l.opened == nil {
		l.opened = identify(l.file) // the first attempt may have failed
	}
	if l.opened == nil || l.absolute == "" {
		return nil
	}
	path := filepath.Join(l.absolute, filepath.Base(l.last().path))
	now, err := vfs.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || err == nil && !vfs.SameFile(now, l.opened) {
		return fmt.Errorf("%s: %w", path, ErrGone)
	}
	return nil // another error, such as a missing permission, does not show that the file is gone
}
