package snapshot

import (
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/primebft/prime/internal/state/merkle"
)

// A page of an application (app.Page) is a block of the usual size, and its digest is that block's leaf. So pages leave
// no trace in a checkpoint: they only save the work of finding out what a block is.

// errNoPage says that something was taken for a page that is none.
var errNoPage = errors.New("snapshot: not the start of a whole page")

// WritePage appends a page, whose digest is known unless that is nil, and returns the digest. It returns nil, and has
// done nothing, if no page can begin here. If load fails, nothing of w is touched after it: it may have ended by then.
//
// A page that has to be loaded is hashed, known or not. That takes less than writing it, and otherwise a page that the
// application has damaged would be on the disk under a leaf that does not fit, in every checkpoint to come. Hashed, it
// makes this replica's checkpoint differ from the others', as any wrong state does.
func (w *Writer) WritePage(known *[32]byte, load func() ([]byte, error)) (*[32]byte, error) {
	i, ok := w.builder.Next()
	if !ok || w.store.o.BlockSize != merkle.Size {
		return nil, nil
	}
	if known != nil && !w.recheck.due(i) {
		if w.store.blocks.state(*known) == suspect {
			w.batch.has(*known, merkle.Size) // an intact file becomes sound, so the application need not load the page
		}
		if before, ok := w.store.blocks.share(*known); ok {
			w.add(*known, merkle.Size, before)
			if err := w.builder.Skip(*known); err != nil {
				return nil, err
			}
			return known, nil
		}
	}
	page, err := load()
	if err != nil {
		return nil, err
	}
	if now, ok := w.builder.Next(); !ok || now != i || len(page) != merkle.Size {
		return nil, errNoPage
	}
	if _, err := w.Write(page); err != nil {
		return nil, err
	}
	digest := [32]byte(w.leaves[i])
	if known != nil && *known != digest && !w.noted {
		w.noted = true
		w.store.o.Note(fmt.Sprintf("a page of the application, in block %d, has changed: its files or its memory are "+
			"corrupt, or the application modified the page", i))
	}
	return &digest, nil
}

// A checkpoint rechecks one in leastStride of its unchanged blocks, but only about mostRechecks, so that its cost does
// not grow with the state. Nothing else reads them, so damage would otherwise last until a transfer or a restart.
const (
	leastStride  = 256
	mostRechecks = 8
)

// recheck selects the blocks that one checkpoint verifies, both in the application and on the disk.
type recheck struct{ stride, turn uint64 }

// newRecheck takes the expected number of blocks. It scrambles the ordinal, because ordinals come in regular steps.
func newRecheck(ordinal uint64, count int) recheck {
	stride := uint64(max(leastStride, count/mostRechecks))
	return recheck{stride, rand.NewPCG(ordinal, 0).Uint64() % stride}
}

func (r recheck) due(block int) bool { return uint64(block)%r.stride == r.turn }

// Cost is how many bytes of blocks have been hashed, and how many written.
func (w *Writer) Cost() (hashed, written int64) { return int64(w.builder.Hashed()), w.batch.wrote }

// NextPage is the digest of the page that begins here; nil if none does. The manifest proves it, whatever the disk has
// made of the block.
func (s *Stream) NextPage() *[32]byte {
	m := &s.checkpoint.manifest
	if len(s.left) > 0 || s.next >= m.Count() || m.BlockSize != merkle.Size {
		return nil
	}
	if _, size := m.Extent(s.next); size != merkle.Size {
		return nil
	}
	digest := [32]byte(s.checkpoint.leaves[s.next]) // a copy: the application keeps it for longer than the checkpoint
	return &digest
}

// SkipPage passes over the page that begins here, without reading it.
func (s *Stream) SkipPage() error {
	if s.NextPage() == nil {
		return errNoPage
	}
	s.next++
	return nil
}
