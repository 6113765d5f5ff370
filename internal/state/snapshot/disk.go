package snapshot

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/primebft/prime/storage/file"
)

// Create makes a new file, instead of one of that name if there is one. A size that is not 0 is reserved and reads as
// zeros.
func Create(disk file.Disk, path string, size int64) (file.LargeFile, error) {
	if err := disk.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	f, err := large(disk.Create(path))
	if err != nil || size == 0 {
		return f, err
	}
	if err := f.Allocate(size); err != nil {
		return nil, errors.Join(err, f.Close(), disk.Remove(path))
	}
	return f, nil
}

// large is a file that a disk has opened, if it can be one of a checkpoint.
func large(f file.File, err error) (file.LargeFile, error) {
	if err != nil {
		return nil, err
	}
	if l, ok := f.(file.LargeFile); ok {
		return l, nil
	}
	err = fmt.Errorf("checkpoints cannot be stored in files of type %T: they must implement file.LargeFile", f)
	return nil, errors.Join(err, f.Close())
}

// remove removes a file that may be gone already.
func remove(disk file.Disk, path string) error {
	if err := disk.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("snapshot: %w", err)
	}
	return nil
}

// settle makes the names in a directory durable, whatever has happened before. The system may take a directory for
// written after a sync that failed; it does not once the directory has changed.
func settle(disk file.Disk, dir string) error {
	path := filepath.Join(dir, "names"+endWriting)
	f, err := Create(disk, path, 0)
	if err == nil {
		err = errors.Join(f.Close(), disk.Remove(path), disk.SyncDir(dir))
	}
	if err != nil {
		return explain(fmt.Errorf("snapshot: cannot sync %s: %w", dir, err))
	}
	return nil
}
