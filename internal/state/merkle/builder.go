package merkle

import (
	"errors"
	"fmt"
	"io"

	"github.com/primebft/prime/internal/proto/wire"
)

// ErrTooLarge is a checkpoint of more than MaxBlocks blocks.
var ErrTooLarge = errors.New("blocks: checkpoint too large")

// Builder cuts a stream into blocks while it is written, and hashes each as it goes by, so that nothing is read twice. First
// comes the head, then EndHead, then the application's bytes, then Finish.
type Builder struct {
	manifest Manifest
	leaves   []wire.Digest
	out      func(block []byte, leaf wire.Digest) error
	block    []byte // what does not fill a block yet
	ended    bool   // the head has
	written  uint64 // bytes of the stream
	skipped  uint64 // of these, in blocks whose leaves were known
	err      error  // what went wrong first
}

var _ io.Writer = (*Builder)(nil)

// NewBuilder begins a checkpoint in blocks of size bytes, MinSize..MaxSize. out is given each block in turn, and must not keep it.
func NewBuilder(ordinal uint64, size int, out func(block []byte, leaf wire.Digest) error) *Builder {
	return &Builder{
		manifest: Manifest{Ordinal: ordinal, BlockSize: uint32(size)}, out: out, block: make([]byte, 0, size),
	}
}

// Write appends to the head, or, after EndHead, to the application's bytes.
func (b *Builder) Write(p []byte) (n int, err error) {
	size := int(b.manifest.BlockSize)
	for len(p) > 0 && b.err == nil {
		if len(b.block) == 0 && len(p) >= size {
			b.put(p[:size])
			n, p = n+size, p[size:]
			continue
		}
		k := min(size-len(b.block), len(p))
		b.block = append(b.block, p[:k]...)
		n, p = n+k, p[k:]
		if len(b.block) == size {
			b.flush()
		}
	}
	return n, b.err
}

// EndHead ends the head and fills it up with zeros to whole blocks.
func (b *Builder) EndHead() error {
	if b.ended {
		return b.err
	}
	b.ended = true
	b.manifest.HeadBytes = b.written + uint64(len(b.block))
	if n := len(b.block); n > 0 && b.err == nil {
		b.block = b.block[:cap(b.block)]
		clear(b.block[n:])
		b.flush()
	}
	return b.err
}

// Finish ends the stream: the manifest, and the leaf of every block. A stream without a byte is an error.
func (b *Builder) Finish() (Manifest, []wire.Digest, error) {
	if err := b.EndHead(); err != nil {
		return Manifest{}, nil, err
	}
	if len(b.block) > 0 {
		b.flush()
	}
	if b.err == nil && len(b.leaves) == 0 {
		b.err = fmt.Errorf("%w: nothing was written", ErrManifest)
	}
	if b.err != nil {
		return Manifest{}, nil, b.err
	}
	b.manifest.TotalBytes = b.written
	b.manifest.Root = Root(b.leaves)
	return b.manifest, b.leaves, nil
}

// Next is the number of the block that the application's next byte would begin; false if it would begin none.
func (b *Builder) Next() (block int, ok bool) {
	return len(b.leaves), b.ended && len(b.block) == 0 && b.err == nil
}

// Skip appends, where Next says that one begins, a whole block by its leaf alone. out is not given it.
func (b *Builder) Skip(leaf wire.Digest) error {
	if b.add(leaf, int(b.manifest.BlockSize)) {
		b.skipped += uint64(b.manifest.BlockSize)
	}
	return b.err
}

// Hashed is how many bytes have been hashed.
func (b *Builder) Hashed() uint64 { return b.written - b.skipped }

func (b *Builder) flush() {
	b.put(b.block)
	b.block = b.block[:0]
}

func (b *Builder) put(block []byte) {
	if leaf := Leaf(block); b.add(leaf, len(block)) {
		b.err = b.out(block, leaf)
	}
}

// add counts a block; false if there are too many.
func (b *Builder) add(leaf wire.Digest, size int) bool {
	if len(b.leaves) == MaxBlocks {
		b.err = fmt.Errorf("%w: the limit is %d blocks", ErrTooLarge, MaxBlocks)
		return false
	}
	b.leaves = append(b.leaves, leaf)
	b.written += uint64(size)
	return true
}
