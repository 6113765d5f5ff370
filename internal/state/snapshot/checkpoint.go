package snapshot

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/storage/file"
)

// ErrGone is a checkpoint that the store has removed meanwhile.
var ErrGone = errors.New("snapshot: the checkpoint has been removed")

// Checkpoint is one that is complete. It is safe for concurrent use.
type Checkpoint struct {
	list
	store  *Store
	path   string
	digest wire.Digest
	paths  merkle.Paths

	whole  file.LargeFile // the open file of format 1; nil for format 2
	gone   atomic.Bool    // set before its blocks can be deleted
	leases atomic.Int32
}

func newCheckpoint(s *Store, path string, l *list) *Checkpoint {
	return &Checkpoint{list: *l, store: s, path: path, digest: l.manifest.Digest(), paths: merkle.NewPaths(l.leaves)}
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

// AppendBlock appends block i, 0..Count()-1, to b. If it is not as it was written, every checkpoint that shares it is
// dropped from the store: ErrDamaged. ErrGone if this one was removed; or an error of the disk.
func (c *Checkpoint) AppendBlock(b []byte, i int) ([]byte, error) {
	_, size := c.manifest.Extent(i)
	n := len(b)
	b = slices.Grow(b, size)[:n+size]
	err := c.verify(b[n:], i)
	if errors.Is(err, ErrDamaged) {
		err = c.store.drop(c, b[n:], i)
	}
	if err != nil {
		return b[:n], err
	}
	return b, nil
}

// verify fills into with block i, and checks its hash.
func (c *Checkpoint) verify(into []byte, i int) (err error) {
	switch {
	case c.gone.Load():
		return ErrGone
	case c.format == Format:
		err = c.store.blocks.verify(into, c.leaves[i])
	default:
		if err = c.read(into, i); err == nil && merkle.Leaf(into) != c.leaves[i] {
			err = fmt.Errorf("%w: hash mismatch", ErrDamaged)
		}
	}
	switch {
	case err == nil:
		return nil
	case c.gone.Load():
		return ErrGone
	}
	return fmt.Errorf("%s: block %d: %w", c.path, i, err)
}

// read fills into with block i as it is on the disk.
func (c *Checkpoint) read(into []byte, i int) error {
	if c.format == Format {
		return c.store.blocks.read(into, c.leaves[i])
	}
	offset, _ := c.manifest.Extent(i)
	_, err := c.whole.ReadAt(into, pageSize+offset)
	if errors.Is(err, io.EOF) { // not the end of a Stream
		return fmt.Errorf("%w: the file is truncated", ErrDamaged)
	}
	return err
}

// Head is the engine's part.
func (c *Checkpoint) Head() ([]byte, error) {
	head := make([]byte, 0, c.manifest.HeadBlocks()*int(c.manifest.BlockSize))
	for i := range c.manifest.HeadBlocks() {
		var err error
		if head, err = c.AppendBlock(head, i); err != nil {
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
		if s.block, err = s.checkpoint.AppendBlock(s.block[:0], s.next); err != nil {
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

// close ends all reading.
func (c *Checkpoint) close() {
	if was := c.gone.Swap(true); !was && c.whole != nil {
		_ = c.whole.Close() // nothing was written to it
	}
}

// shared returns the leaves for which the checkpoint holds references.
func (c *Checkpoint) shared() []wire.Digest {
	if c.format == wholeFormat {
		return nil
	}
	return c.leaves
}
