package snapshot

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/storage/file"
)

// beginEvery is after how many bytes the system is told to begin to write them to the disk, so that the sync at the end
// is short.
const beginEvery = 8 << 20

// Writer makes a checkpoint: Write the head, EndHead, Write the application's bytes, then Commit or Abort.
type Writer struct {
	// Gentle has each part on the disk before the next is written. It takes longer, but whoever else syncs something
	// meanwhile waits for one part only.
	Gentle bool
	// MayGrow, if not nil, is called before each block that needs more space. Its error fails the write.
	MayGrow func() error

	store   *Store
	path    string
	file    file.LargeFile
	builder *merkle.Builder
	at      int64 // where in the file the next block goes
	begun   int64 // up to where it is being written to the disk
	ended   bool
	failed  bool // the disk has
	noted   bool // that a page has changed
	ordinal uint64

	// Of the file, which may have been a spare.
	length int64         // bytes, at most
	leaves []wire.Digest // of the blocks that it has by now
	count  int           // blocks that were written, or were there
	same   bits          // blocks that were there
	old    []byte        // memory for a block
	wrote  int64         // bytes of blocks that were written
}

var _ io.Writer = (*Writer)(nil)

// Begin begins the checkpoint that is due after an ordinal. If too many wait to become stable, the oldest that is not
// pinned goes. ErrBusy, ErrFull, or an error of the disk: then there will be no checkpoint of this ordinal.
func (s *Store) Begin(ordinal uint64, pinned ...uint64) (*Writer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writing {
		return nil, ErrBusy
	}
	if err := s.retireBy(Surplus, pinned); err != nil {
		return nil, err
	}
	w := &Writer{store: s, path: filepath.Join(s.o.Dir, fmt.Sprintf("%020d", ordinal)+endWriting), at: pageSize}
	w.ordinal = ordinal
	if !w.reuse(s.takeSpare(w.path)) {
		f, err := Create(s.disk, w.path, 0)
		if err != nil {
			return nil, explain(fmt.Errorf("snapshot: %w", err))
		}
		w.file = f
	}
	w.builder = merkle.NewBuilder(ordinal, s.o.BlockSize, w.put)
	s.writing = true
	return w, nil
}

// Write implements io.Writer. ErrFull, or an error of the disk.
func (w *Writer) Write(p []byte) (int, error) {
	n, err := w.builder.Write(p)
	return n, explain(err)
}

// EndHead ends the engine's part.
func (w *Writer) EndHead() error { return explain(w.builder.EndHead()) }

// Commit makes the checkpoint durable and takes it up. If that fails it is gone.
func (w *Writer) Commit() (merkle.Manifest, error) {
	if w.ended {
		return merkle.Manifest{}, errors.New("snapshot: the checkpoint is already committed or aborted")
	}
	m, leaves, err := w.builder.Finish()
	if err == nil && w.length > fileSize(&m) {
		err = w.store.disk.Cut(w.path, fileSize(&m))
	}
	if err == nil {
		_, err = w.file.WriteAt(header(w.store.o.Owner, &m), 0)
	}
	if err == nil {
		err = writeLeaves(w.file, &m, leaves)
	}
	if err == nil {
		err = w.file.Sync()
	}
	if err == nil {
		_, err = w.store.install(w.path, w.file, m, leaves, w.checked(&m))
	}
	if err != nil {
		w.failed = true
		w.Abort()
		return merkle.Manifest{}, explain(fmt.Errorf("snapshot: %s: %w", w.path, err))
	}
	w.end()
	return m, nil
}

// Abort ends the checkpoint without one. It does nothing after Commit.
func (w *Writer) Abort() {
	if w.ended {
		return
	}
	w.store.mu.Lock()
	kept := w.keep()
	if w.failed { // they may have the room that it lacked
		w.store.dropSpares()
	}
	w.store.mu.Unlock()
	if !kept {
		w.store.waste(&spare{path: w.path, file: w.file})
	}
	w.end()
}

func (w *Writer) end() {
	w.ended = true
	w.store.mu.Lock()
	defer w.store.mu.Unlock()
	w.store.writing = false
}
