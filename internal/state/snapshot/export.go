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
	return c.copyFile(write, func(into []byte, i int) error {
		if err := c.read(into, i); !errors.Is(err, ErrDamaged) {
			return err
		}
		return nil
	})
}

// copyFile is CopyFile with the blocks that read supplies.
func (c *Checkpoint) copyFile(write func([]byte) error, read func(into []byte, block int) error) error {
	whole := c.list
	whole.format = wholeFormat
	if err := write(whole.header()); err != nil {
		return err
	}
	buffer := make([]byte, c.manifest.BlockSize)
	for i := range c.leaves {
		_, size := c.manifest.Extent(i)
		clear(buffer)
		err := read(buffer[:size], i)
		switch {
		case c.gone.Load():
			return ErrGone
		case err != nil:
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
// rewritten. It may be interrupted and repeated: this release opens the directory at any point. If a list or one of
// its blocks is damaged, it returns ErrDamaged before it deletes a checkpoint or a block.
func Export(o Options) (converted int, err error) {
	o.Once = func([32]byte) bool { return true } // each file keeps its owner
	o.refuseDamage = true
	s, err := scan(o)
	if err != nil {
		return 0, err
	}
	defer s.Close()
	lists := slices.DeleteFunc(slices.Clone(s.kept), func(c *Checkpoint) bool { return c.format == wholeFormat })
	s.blocks.suspectAll()
	for _, c := range slices.Concat(s.incomplete, lists) {
		if err := s.blocks.confirm(&c.list); err != nil {
			return 0, fmt.Errorf("checkpoint %d: %w", c.manifest.Ordinal, err)
		}
	}
	if err := s.deleteUnused(); err != nil {
		return 0, err
	}
	var bytes int64
	for _, c := range lists {
		bytes += c.size() + int64(c.manifest.TotalBytes)
	}
	if err := s.TryRoom(bytes); err != nil {
		return 0, fmt.Errorf("the copies of %d checkpoints need %d MiB: %w", len(lists), bytes>>20+1, err)
	}
	for _, c := range lists {
		temporary := s.writingPath(c.manifest.Ordinal)
		fill := func(write func([]byte) error) error { return c.copyFile(write, c.verify) }
		if err := writeFile(s.disk, temporary, fill); err != nil {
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
