package fault

import (
	"io"
	"syscall"

	"github.com/primebft/prime/storage/file"
)

// handle is an open file.
type handle struct {
	disk  *Disk
	inode *inode
	life  int
}

var _ file.LargeFile = (*handle)(nil)

// ReadAt implements file.LargeFile.
func (h *handle) ReadAt(b []byte, offset int64) (int, error) {
	h.disk.mu.Lock()
	defer h.disk.mu.Unlock()
	if h.disk.off || h.life != h.disk.life {
		return 0, ErrPower
	}
	if offset >= int64(len(h.inode.seen)) {
		return 0, io.EOF
	}
	n := copy(b, h.inode.seen[offset:])
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

// WriteAt implements file.File.
func (h *handle) WriteAt(b []byte, offset int64) (int, error) {
	d, at := h.disk, int(offset)
	d.mu.Lock()
	defer d.mu.Unlock()
	if h.life != d.life {
		return 0, ErrPower
	}
	if was := d.off; !d.step() {
		if !was && len(b) > 0 { // in the middle of it
			h.inode.write(b[:d.rng.IntN(len(b)+1)], at)
		}
		return 0, ErrPower
	}
	if d.Operations == d.FailsOnceAt {
		n := d.rng.IntN(len(b) + 1)
		h.inode.write(b[:n], at)
		return n, ErrIO
	}
	if grow := at + len(b) - len(h.inode.seen); d.Room >= 0 && grow > 0 {
		if grow > d.Room {
			n := max(0, len(b)-(grow-d.Room))
			h.inode.write(b[:n], at)
			d.Room = 0
			return n, syscall.ENOSPC
		}
		d.Room -= grow
	}
	h.inode.write(b, at)
	return len(b), nil
}

// Size implements file.LargeFile.
func (h *handle) Size() (int64, error) {
	h.disk.mu.Lock()
	defer h.disk.mu.Unlock()
	return int64(len(h.inode.seen)), nil
}

// Allocate implements file.LargeFile.
func (h *handle) Allocate(size int64) error {
	d := h.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if h.life != d.life || !d.step() {
		return ErrPower
	}
	if err := d.take(int(size)); err != nil {
		return err
	}
	h.inode.write(make([]byte, size), 0)
	return nil
}

// Begin implements file.LargeFile.
func (h *handle) Begin(int64, int64) {}

// Sync implements file.File.
func (h *handle) Sync() error {
	d := h.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if h.life != d.life {
		return ErrPower
	}
	err := d.syncs()
	switch err {
	case nil:
		h.inode.settle()
	case ErrIO:
		h.inode.fail(d.rng)
	}
	return err
}

// Close implements file.File.
func (h *handle) Close() error { return nil }
