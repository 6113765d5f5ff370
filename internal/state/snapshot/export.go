package snapshot

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/storage/file"
)

// CopyFile passes the checkpoint to write as one self-contained file of format 1, in pieces. It copies damaged blocks
// too, because the reader of that file verifies them.
func (c *Checkpoint) CopyFile(write func([]byte) error) error {
	whole := c.list
	whole.format = wholeFormat
	if err := write(whole.header()); err != nil {
		return err
	}
	buffer := make([]byte, c.manifest.BlockSize)
	for i := range c.leaves {
		_, size := c.manifest.Extent(i)
		clear(buffer)
		err := c.read(buffer[:size], i)
		switch {
		case c.gone.Load():
			return ErrGone
		case err != nil && !errors.Is(err, ErrDamaged):
			return err
		}
		if err := write(buffer[:size]); err != nil {
			return err
		}
	}
	return c.writeLeaves(write)
}

// ApplicationExtent returns where the application's bytes are in the file that CopyFile writes.
func ApplicationExtent(m *merkle.Manifest) (offset, size int64) {
	head := int64(m.HeadBlocks()) * int64(m.BlockSize)
	return pageSize + head, max(0, int64(m.TotalBytes)-head)
}

// Export converts a directory that no store has open to format 1, and returns the number of checkpoints that it has
// rewritten. It may be interrupted and repeated: this release opens the directory at any point.
func Export(o Options) (converted int, err error) {
	o.Once = func([32]byte) bool { return true } // each file keeps its owner
	s, err := Open(o)
	if err != nil {
		return 0, err
	}
	defer s.Close()
	if err := s.deleteUnused(); err != nil {
		return 0, err
	}
	lists := slices.DeleteFunc(slices.Clone(s.kept), func(c *Checkpoint) bool { return c.format == wholeFormat })
	var bytes int64
	for _, c := range lists {
		bytes += c.size() + int64(c.manifest.TotalBytes)
	}
	if err := s.TryRoom(bytes); err != nil {
		return 0, fmt.Errorf("the copies need %d MiB: %w", bytes>>20+1, err)
	}
	for _, c := range lists {
		temporary := s.writingPath(c.manifest.Ordinal)
		if err := writeFile(s.disk, temporary, c.CopyFile); err != nil {
			return converted, explain(err)
		}
		if err := s.disk.Rename(temporary, c.path); err != nil {
			return converted, err
		}
		converted++
	}
	if err := settle(s.disk, s.o.Dir); err != nil { // a list must not return once its blocks are gone
		return converted, err
	}
	for _, c := range lists {
		s.blocks.release(c.leaves)
	}
	if err := s.Sweep(context.Background()); err != nil {
		return converted, err
	}
	_ = s.disk.Remove(s.blocks.dir) // release 1.9.0 ignores the directory, which may contain foreign files
	return converted, nil
}

// writeFile creates a durable file from the pieces that fill writes. After a failure, there is no file.
func writeFile(disk file.Disk, path string, fill func(write func([]byte) error) error) error {
	f, err := Create(disk, path, 0)
	if err != nil {
		return err
	}
	var at int64
	err = fill(func(piece []byte) error {
		n, err := f.WriteAt(piece, at)
		at += int64(n)
		return err
	})
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, remove(disk, path))
	}
	return nil
}
