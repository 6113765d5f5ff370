package reader

import (
	"context"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/internal/state/snapshot"
)

// hasher computes the leaves of a snapshot as a replica does, and may save the snapshot as a checkpoint without a
// head. If the disk fails, it continues to hash.
type hasher struct {
	ctx     context.Context
	builder *merkle.Builder
	empty   bool

	copy    *snapshot.Writer // nil if nothing is saved
	failure error            // why it is nil
}

func newHasher(ctx context.Context) *hasher {
	h := &hasher{ctx: ctx, empty: true,
		builder: merkle.NewBuilder(0, merkle.Size, func([]byte, wire.Digest) error { return nil })}
	_ = h.builder.EndHead() // nothing is written, so nothing fails
	return h
}

// saveTo also writes the snapshot to a store.
func (h *hasher) saveTo(store *snapshot.Store, ordinal uint64) {
	if h.copy, h.failure = store.Begin(ordinal); h.failure == nil {
		h.failure = h.copy.EndHead()
	}
}

// discard stops saving. It does nothing after commit.
func (h *hasher) discard(why error) {
	if h.copy != nil {
		h.copy.Abort()
		h.copy, h.failure = nil, why
	}
}

// Write implements io.Writer.
func (h *hasher) Write(b []byte) (int, error) {
	if err := h.ctx.Err(); err != nil {
		return 0, err
	}
	if h.empty = h.empty && len(b) == 0; h.copy != nil {
		if _, err := h.copy.Write(b); err != nil {
			h.discard(err)
		}
	}
	return h.builder.Write(b)
}

// WritePage implements delivery.PageWriter.
func (h *hasher) WritePage(known *[32]byte, load func() ([]byte, error)) (*[32]byte, error) {
	if _, ok := h.builder.Next(); !ok || h.ctx.Err() != nil {
		return nil, h.ctx.Err()
	}
	if h.empty = false; h.copy != nil {
		var unloaded error
		digest, err := h.copy.WritePage(known, func() (page []byte, _ error) {
			page, unloaded = load()
			return page, unloaded
		})
		switch {
		case unloaded != nil: // the comparison may have ended meanwhile, so h must not be touched
			return nil, unloaded
		case err == nil && digest != nil:
			return digest, h.builder.Skip(*digest)
		}
		h.discard(err)
	}
	if known == nil {
		page, err := load()
		if err != nil {
			return nil, err
		}
		known = new([32]byte(merkle.Leaf(page)))
	}
	return known, h.builder.Skip(*known)
}

// leaves ends the snapshot, and returns the leaf of each block.
func (h *hasher) leaves() ([]wire.Digest, error) {
	if h.empty {
		return nil, nil
	}
	_, leaves, err := h.builder.Finish()
	return leaves, err
}

// commit makes the saved snapshot durable, and returns its digest; zero if nothing was saved.
func (h *hasher) commit() (wire.Digest, error) {
	if h.copy == nil || h.empty {
		return wire.Digest{}, h.failure
	}
	m, err := h.copy.Commit()
	return m.Digest(), err
}
