package snapshot

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/internal/sys/iolock"
	"github.com/primebft/prime/storage/file"
)

// ErrGone is a checkpoint that the store has removed meanwhile.
var ErrGone = errors.New("snapshot: the checkpoint has been removed")

// Checkpoint is one that is complete. It is safe for concurrent use.
type Checkpoint struct {
	store    *Store
	path     string
	manifest merkle.Manifest
	digest   wire.Digest
	leaves   []wire.Digest
	paths    merkle.Paths

	mu         iolock.Mutex   // of the file: held for reading while it is read
	file       file.LargeFile // nil: removed
	checked    bits           // blocks that are known to be as they were written; guarded by checking
	unreadable atomic.Bool    // a read has failed, so the file is not written over but removed

	checks sync.Mutex
	leases atomic.Int32
}

// bits is a set of blocks.
type bits []uint64

func newBits(n int) bits      { return make(bits, (n+63)/64) }
func (b bits) has(i int) bool { return b[i/64]&(1<<(i%64)) != 0 }
func (b bits) set(i int)      { b[i/64] |= 1 << (i % 64) }
func (b bits) clear(i int)    { b[i/64] &^= 1 << (i % 64) }

// all is the set of the first n blocks.
func (b bits) all(n int) bits {
	for i := range n {
		b.set(i)
	}
	return b
}

func newCheckpoint(s *Store, path string, f file.LargeFile, m merkle.Manifest, leaves []wire.Digest, checked bits) *Checkpoint {
	return &Checkpoint{store: s, path: path, file: f, manifest: m, digest: m.Digest(), leaves: leaves,
		paths: merkle.NewPaths(leaves), checked: checked}
}

// Manifest says what the checkpoint consists of.
func (c *Checkpoint) Manifest() merkle.Manifest { return c.manifest }

// Digest is what replicas vote on.
func (c *Checkpoint) Digest() wire.Digest { return c.digest }

// Chunk is the leaves of a chunk, which must exist, and their path to the root. Neither may be changed.
func (c *Checkpoint) Chunk(i int) (leaves, path []wire.Digest) {
	from, to := merkle.Chunk(i, len(c.leaves))
	return c.leaves[from:to], c.paths.Of(i)
}

// AppendBlock appends block i, 0..Count()-1, to b. If it is not as it was written the checkpoint is dropped from the store:
// ErrDamaged. ErrGone if it was removed; or an error of the disk.
func (c *Checkpoint) AppendBlock(b []byte, i int) ([]byte, error) {
	c.checks.Lock()
	known := c.checked.has(i)
	c.checks.Unlock()
	return c.appendBlock(b, i, known)
}

// appendBlock verifies the block unless it is known to be right. That shortcut is only for blocks that go to a peer,
// which verifies them itself: the disk may have damaged the block since it was last verified.
func (c *Checkpoint) appendBlock(b []byte, i int, known bool) ([]byte, error) {
	n := len(b)
	b, err := c.read(b, i)
	if err != nil {
		if c.unreadable.Store(true); errors.Is(err, ErrDamaged) {
			c.store.drop(c, i)
		}
		return b[:n], err
	}
	if known {
		return b, nil
	}
	if merkle.Leaf(b[n:]) != c.leaves[i] {
		c.store.drop(c, i)
		return b[:n], fmt.Errorf("%w: %s: hash mismatch in block %d", ErrDamaged, c.path, i)
	}
	c.checks.Lock()
	c.checked.set(i)
	c.checks.Unlock()
	return b, nil
}

// read appends block i as it is in the file.
func (c *Checkpoint) read(b []byte, i int) ([]byte, error) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.file == nil {
		return b, ErrGone
	}
	offset, size := c.manifest.Extent(i)
	n := len(b)
	if cap(b)-n < size {
		b = append(make([]byte, 0, n+size), b...)
	}
	b = b[:n+size]
	if _, err := c.file.ReadAt(b[n:], pageSize+offset); errors.Is(err, io.EOF) { // not the end of a Stream
		return b, fmt.Errorf("%w: %s: the file ends inside block %d", ErrDamaged, c.path, i)
	} else if err != nil {
		return b, fmt.Errorf("snapshot: %s: block %d: %w", c.path, i, err)
	}
	return b, nil
}

// Head is the engine's part.
func (c *Checkpoint) Head() ([]byte, error) {
	head := make([]byte, 0, c.manifest.HeadBlocks()*int(c.manifest.BlockSize))
	for i := range c.manifest.HeadBlocks() {
		var err error
		if head, err = c.appendBlock(head, i, false); err != nil {
			return nil, err
		}
	}
	return head[:c.manifest.HeadBytes], nil
}

// Application is a stream of the application's bytes, checked as they are read.
func (c *Checkpoint) Application() *Stream {
	return &Stream{checkpoint: c, next: c.manifest.HeadBlocks()}
}

// Stream reads blocks in turn.
type Stream struct {
	checkpoint *Checkpoint
	next       int
	block      []byte // memory for a block
	left       []byte // what of it has not been read
}

// Read implements io.Reader.
func (s *Stream) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if len(s.left) == 0 {
		if s.next >= s.checkpoint.manifest.Count() {
			return 0, io.EOF
		}
		var err error
		if s.block, err = s.checkpoint.appendBlock(s.block[:0], s.next, false); err != nil {
			return 0, err
		}
		s.left = s.block
		s.next++
	}
	n := copy(p, s.left)
	s.left = s.left[n:]
	return n, nil
}

// Close implements io.Closer: a stream holds nothing. It is there because io.NopCloser would hide the pages.
func (s *Stream) Close() error { return nil }

// close ends the use of the file.
func (c *Checkpoint) close() {
	if f := c.release(); f != nil {
		_ = f.Close() // nothing was written to it
	}
}

// release ends the use of the file, and returns it; nil if that has been before.
func (c *Checkpoint) release() (f file.LargeFile) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f, c.file = c.file, nil
	return f
}

// Path returns the name of the checkpoint's file.
func (c *Checkpoint) Path() string { return c.path }

// CopyFile passes the bytes of the checkpoint's file to write, in pieces and without verifying them.
func (c *Checkpoint) CopyFile(write func([]byte) error) error {
	size := fileSize(&c.manifest)
	buffer := make([]byte, min(size, 1<<20))
	for at := int64(0); at < size; at += int64(len(buffer)) {
		piece, err := buffer[:min(size-at, int64(len(buffer)))], ErrGone
		if c.mu.RLock(); c.file != nil {
			_, err = c.file.ReadAt(piece, at)
		}
		if c.mu.RUnlock(); err == nil {
			err = write(piece)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ApplicationExtent returns where the application's bytes are in the file of a checkpoint.
func ApplicationExtent(m *merkle.Manifest) (offset, size int64) {
	head := int64(m.HeadBlocks()) * int64(m.BlockSize)
	return pageSize + head, max(0, int64(m.TotalBytes)-head)
}
