package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/merkle"
)

// maxObsolete is how many states' worth of blocks may still wait for Sweep when a checkpoint begins.
const maxObsolete = 2

// Writer makes a checkpoint: Write the head, EndHead, Write the application's bytes, then Commit or Abort.
type Writer struct {
	store   *Store
	path    string // of the list, until Commit
	builder *merkle.Builder
	batch   batch
	leaves  []wire.Digest // of the blocks so far, each with a reference
	fresh   uint64        // bytes of those that had no other reference
	recheck recheck
	ended   bool
	noted   bool // that a page has changed
}

var _ io.Writer = (*Writer)(nil)

// Begin begins the checkpoint that is due after an ordinal. If too many wait to become stable, the oldest that is not
// pinned goes. ErrBusy, or an error of the disk: then there will be no checkpoint of this ordinal.
func (s *Store) Begin(ordinal uint64, pinned ...uint64) (*Writer, error) {
	count := s.newestCount()
	if err := s.blocks.sweep(context.Background(), maxObsolete*count); err != nil {
		s.o.Note(fmt.Sprintf("cannot remove unused blocks: %v", err))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writing {
		return nil, ErrBusy
	}
	if err := s.retireBy(Surplus, pinned); err != nil {
		return nil, err
	}
	w := &Writer{store: s, path: s.writingPath(ordinal), batch: batch{store: s}, recheck: newRecheck(ordinal, count)}
	w.builder = merkle.NewBuilder(ordinal, s.o.BlockSize, w.put)
	s.writing = true
	return w, nil
}

func (s *Store) writingPath(ordinal uint64) string {
	return filepath.Join(s.o.Dir, fmt.Sprintf("%020d", ordinal)+endWriting)
}

// Write implements io.Writer. ErrFull, or an error of the disk.
func (w *Writer) Write(p []byte) (int, error) { return w.builder.Write(p) }

// EndHead ends the engine's part.
func (w *Writer) EndHead() error { return w.builder.EndHead() }

// put stores the next block, unless the store has it.
func (w *Writer) put(block []byte, leaf wire.Digest) error {
	due := w.recheck.due(len(w.leaves))
	before := w.store.blocks.hold(leaf)
	w.add(leaf, len(block), before)
	if before.state == sound && !due {
		return nil
	}
	return w.batch.put(leaf, block)
}

// add records a reference that the writer has taken. before is the block's entry without it.
func (w *Writer) add(leaf wire.Digest, size int, before block) {
	w.leaves = append(w.leaves, leaf)
	if before.refs == 0 {
		w.fresh += uint64(size)
	}
}

// prepare makes the blocks durable, and their list at w.path.
func (w *Writer) prepare() (*list, error) {
	if w.ended {
		return nil, errors.New("the checkpoint is already committed or aborted")
	}
	m, leaves, err := w.builder.Finish()
	if err != nil {
		return nil, err
	}
	l := &list{format: Format, owner: w.store.o.Owner, manifest: m, leaves: leaves, fresh: w.fresh}
	return l, w.batch.prepare(w.path, l)
}

// Commit makes the checkpoint durable and takes it up. If that fails it is gone.
func (w *Writer) Commit() (merkle.Manifest, error) {
	l, err := w.prepare()
	if err == nil {
		_, err = w.store.install(w.path, l)
	}
	if err != nil {
		w.Abort()
		return merkle.Manifest{}, explain(fmt.Errorf("snapshot: %s: %w", w.path, err))
	}
	w.end()
	return l.manifest, nil
}

// Laid describes the result of Lay.
type Laid struct {
	Bytes    uint64 // that a checkpoint would have
	Differed int64  // bytes that the store did not have yet
}

// Lay writes all that Commit would, without making a checkpoint of it. The next checkpoint shares the blocks. Unlike
// a small checkpoint, Lay always fails if the disk's reserve is used. The caller must then call Abort, also after an
// error.
func (w *Writer) Lay() (Laid, error) {
	l, err := w.prepare()
	if err != nil {
		return Laid{}, err
	}
	s := w.store
	s.blocks.expire()
	err = w.batch.fail(s.withRoom(func() error { return s.checkReserve(0, reserveBytes) }))
	return Laid{l.manifest.TotalBytes, w.batch.wrote}, errors.Join(err, remove(s.disk, w.path))
}

// Abort ends the checkpoint without one. It does nothing after Commit. The blocks stay for the next checkpoint, unless
// the disk is full.
func (w *Writer) Abort() {
	if w.ended {
		return
	}
	s := w.store
	full := errors.Is(w.batch.flush(), ErrFull)
	s.blocks.loosen(w.leaves, s.newestCount())
	if full {
		s.reclaim()
	}
	w.end()
}

func (w *Writer) end() {
	w.ended, w.leaves = true, nil
	w.store.mu.Lock()
	defer w.store.mu.Unlock()
	w.store.writing = false
}
