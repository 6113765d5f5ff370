package snapshot

import (
	"errors"
	"fmt"
	"io/fs"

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
