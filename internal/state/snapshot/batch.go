package snapshot

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/storage/file"
)

// windowBlocks is how many blocks are synced together, while as many more are written. Concurrent syncs share the
// device's flushes, and take a third of the time of consecutive ones. The window also bounds the data that a sync of
// the write-ahead log may have to wait for.
const windowBlocks = 16

// batch writes the new blocks of one writer or transfer, which holds references to them. A block gets its name only
// after its sync, so a power failure cannot leave a name with other bytes. A batch is for one goroutine.
type batch struct {
	store   *Store
	filling []*unnamed // not synced yet
	syncing []*unnamed
	buffer  []byte
	wrote   int64 // bytes of blocks
	noted   bool  // that a block is damaged
	err     error // the first failure, after which the unnamed blocks are lost
}

// unnamed is a block in a temporary file.
type unnamed struct {
	leaf   wire.Digest
	path   string
	file   file.LargeFile
	synced chan error // nil before the sync has begun
}

// find returns the temporary file of a block; nil if there is none.
func (w *batch) find(leaf wire.Digest) *unnamed {
	for _, window := range [][]*unnamed{w.filling, w.syncing} {
		if i := slices.IndexFunc(window, func(u *unnamed) bool { return u.leaf == leaf }); i >= 0 {
			return window[i]
		}
	}
	return nil
}

// has reports whether a block is in this batch, or in a file that it has just verified.
func (w *batch) has(leaf wire.Digest, size int) bool {
	if w.find(leaf) != nil {
		return true
	}
	if w.store.blocks.state(leaf) == absent {
		return false
	}
	w.buffer = slices.Grow(w.buffer[:0], size)[:size]
	err := w.store.blocks.verify(w.buffer, leaf)
	if err != nil && !w.noted {
		w.noted = true
		w.store.o.Note(fmt.Sprintf("replacing a block: %v", err))
	}
	return err == nil
}

// put stores a block, unless an intact copy exists. Replacing a damaged file repairs all checkpoints that share it.
func (w *batch) put(leaf wire.Digest, block []byte) error {
	if w.err != nil || w.has(leaf, len(block)) {
		return w.err
	}
	err := w.store.withRoom(func() error { return w.write(leaf, block) })
	if err == nil && len(w.filling) == windowBlocks {
		err = w.advance()
	}
	return w.fail(err)
}

// write adds a temporary file to the window.
func (w *batch) write(leaf wire.Digest, block []byte) error {
	b := w.store.blocks
	if err := w.store.checkReserve(int64(len(block)), w.wrote); err != nil {
		return err
	}
	if !b.made.Load() {
		if err := b.disk.MakeDir(b.dir); err != nil {
			return err
		}
		b.made.Store(true)
	}
	path := filepath.Join(b.dir, fmt.Sprint(b.temporaries.Add(1))+endWriting)
	f, err := large(b.disk.Create(path))
	if err != nil {
		return err
	}
	if _, err := f.WriteAt(block, 0); err != nil {
		return errors.Join(err, f.Close(), remove(b.disk, path))
	}
	w.filling, w.wrote = append(w.filling, &unnamed{leaf: leaf, path: path, file: f}), w.wrote+int64(len(block))
	return nil
}

// advance names the blocks of the previous window, and begins to sync the current one.
func (w *batch) advance() (failed error) {
	for _, u := range w.syncing { // no rename precedes a sync, so that the file system commits them together
		failed = cmp.Or(failed, <-u.synced, u.file.Close())
	}
	for _, u := range w.syncing {
		if failed == nil {
			failed = w.store.blocks.name(u.path, u.leaf)
		}
		if failed != nil { // a second sync could report success for data that is lost
			_ = remove(w.store.disk, u.path) // otherwise Open removes it
		}
	}
	if w.syncing = nil; failed != nil {
		return failed
	}
	w.syncing, w.filling = w.filling, nil
	for _, u := range w.syncing {
		u.synced = make(chan error, 1)
		go func() { u.synced <- u.file.Sync() }()
	}
	return nil
}

// flush syncs and names all blocks.
func (w *batch) flush() error {
	for w.err == nil && len(w.filling)+len(w.syncing) > 0 {
		_ = w.fail(w.advance()) // w.err has it
	}
	return w.err
}

// fail ends the batch unless err is nil, and returns its failure.
func (w *batch) fail(err error) error {
	if err == nil {
		return w.err
	}
	if errors.Is(err, fs.ErrNotExist) { // the directory was deleted, so the next batch creates it and all blocks again
		w.store.blocks.made.Store(false)
		w.store.blocks.suspectAll()
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrDamaged) {
		w.store.losses.Add(1)
	}
	w.err = cmp.Or(w.err, explain(err))
	for _, u := range slices.Concat(w.syncing, w.filling) {
		if u.synced != nil {
			<-u.synced
		}
		_ = errors.Join(u.file.Close(), remove(w.store.disk, u.path)) // otherwise Open removes it
	}
	w.syncing, w.filling = nil, nil
	return w.err
}

// prepare makes all blocks durable, and then a list of them under a temporary name.
func (w *batch) prepare(path string, l *list) error {
	if err := w.flush(); err != nil {
		return err
	}
	s := w.store
	if err := s.blocks.confirm(l); err != nil { // it may read the whole state, which install must not do under its lock
		return w.fail(err)
	}
	if err := s.withRoom(s.blocks.syncNames); err != nil {
		return w.fail(err)
	}
	return w.fail(s.withRoom(func() error { return writeFile(s.disk, path, l.write) }))
}
