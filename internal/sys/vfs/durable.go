package vfs

import (
	"errors"
	"io"
	"path/filepath"
)

// WriteDurably creates or replaces a file that only its owner can read. After a crash, the file is complete or as it was.
func WriteDurably(path string, write func(io.Writer) error) error {
	f, err := CreateTemp(filepath.Dir(path), filepath.Base(path))
	if err != nil {
		return err
	}
	defer Remove(f.Name()) // also after a panic
	defer f.Close()
	if err := write(f); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	if err := Rename(f.Name(), path); err != nil {
		return err
	}
	dir, err := Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
