package snapshot

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/internal/sys/iolock"
	"github.com/primebft/prime/storage/file"
)

// BlocksDir is the subdirectory with one file for each block, named by its leaf.
const BlocksDir = "blocks"

var (
	blockName     = regexp.MustCompile(`^[0-9a-f]{64}$`)
	temporaryName = regexp.MustCompile(`^(\d+|names)\.writing$`)
)

// blockState is what the store knows about the file of a block.
type blockState uint8

const (
	absent  blockState = iota // there is no file yet
	suspect                   // the file must be verified or replaced before a checkpoint uses it
	sound                     // the file was synced, and no read has failed since
)

// block is the entry of a leaf. It exists while the block has a file or a reference.
type block struct {
	refs  int32 // one for each occurrence in a checkpoint, a transfer or a writer
	state blockState
}

// blocks is the directory of blocks. It is safe for concurrent use.
//
// A block without references is loose or obsolete, and can still be shared. A loose one is kept because the next
// checkpoint probably contains it. An obsolete one waits for sweep. Both lists may name blocks that have since gained a
// reference, or have been deleted.
type blocks struct {
	disk        file.Disk
	dir         string
	made        atomic.Bool   // this process has made the directory durable
	temporaries atomic.Uint64 // numbers the files that are not synced yet

	// names is held across a rename or an unlink and the change of its entry. Otherwise a late unlink could delete a new
	// copy of the block.
	names  iolock.Mutex
	closed bool // nothing may be deleted any more

	syncing iolock.Mutex // only one of two concurrent syncs may see an error
	settled bool         // the last sync of the directory was this process's, and succeeded

	mu       sync.Mutex // never held across I/O
	all      map[wire.Digest]block
	loose    []wire.Digest // the oldest first
	obsolete []wire.Digest
}

func (b *blocks) path(leaf wire.Digest) string {
	return filepath.Join(b.dir, hex.EncodeToString(leaf[:]))
}

// scan enters all block files as suspect, and removes temporary files.
func (b *blocks) scan() error {
	names, err := b.disk.List(b.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("snapshot: %w", err)
	}
	b.all = make(map[wire.Digest]block, len(names))
	for _, name := range names {
		switch {
		case blockName.MatchString(name):
			var leaf wire.Digest
			_, _ = hex.Decode(leaf[:], []byte(name)) // the pattern admits only valid digits
			b.all[leaf], b.loose = block{state: suspect}, append(b.loose, leaf)
		case temporaryName.MatchString(name):
			if err := remove(b.disk, filepath.Join(b.dir, name)); err != nil {
				return err
			}
		}
	}
	return nil
}

// adopt takes the references of a checkpoint that Open has found. It does nothing and returns false if a block has no
// file.
func (b *blocks) adopt(leaves []wire.Digest) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if slices.ContainsFunc(leaves, func(leaf wire.Digest) bool { return b.all[leaf].state == absent }) {
		return false
	}
	for _, leaf := range leaves {
		b.all[leaf] = block{b.all[leaf].refs + 1, sound}
	}
	return true
}

// hold takes a reference, which also protects a file that is written later. It returns the previous entry.
func (b *blocks) hold(leaf wire.Digest) block {
	b.mu.Lock()
	defer b.mu.Unlock()
	before := b.all[leaf]
	b.all[leaf] = block{before.refs + 1, before.state}
	return before
}

// share is hold, but only for a sound block.
func (b *blocks) share(leaf wire.Digest) (before block, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if before = b.all[leaf]; before.state != sound {
		return before, false
	}
	b.all[leaf] = block{before.refs + 1, sound}
	return before, true
}

func (b *blocks) state(leaf wire.Digest) blockState {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.all[leaf].state
}

// mark changes the state of a block that has a file.
func (b *blocks) mark(leaf wire.Digest, state blockState) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if entry := b.all[leaf]; entry.state != absent {
		b.all[leaf] = block{entry.refs, state}
	}
}

// suspectAll makes every file suspect. Damage seldom affects only one.
func (b *blocks) suspectAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for leaf, entry := range b.all {
		if entry.state == sound {
			b.all[leaf] = block{entry.refs, suspect}
		}
	}
}

// release ends references. Blocks that have no other one become obsolete.
func (b *blocks) release(leaves []wire.Digest) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.obsolete = b.unreference(b.obsolete, leaves)
}

// loosen ends references, but keeps the files. The loose blocks are limited to the largest of: least, the number of
// leaves, and their previous number. That is one state's worth, however many writers are abandoned.
func (b *blocks) loosen(leaves []wire.Digest, least int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	limit := max(least, len(leaves), len(b.loose))
	b.loose = b.unreference(slices.DeleteFunc(b.loose, b.stale), leaves)
	excess := max(0, len(b.loose)-limit)
	b.obsolete = append(b.obsolete, b.loose[:excess]...)
	b.loose = slices.Delete(b.loose, 0, excess)
}

// unreference ends references, and appends the files that are left without one to unused. The caller holds mu.
func (b *blocks) unreference(unused, leaves []wire.Digest) []wire.Digest {
	for _, leaf := range leaves {
		entry := b.all[leaf]
		entry.refs--
		b.all[leaf] = entry
		switch {
		case entry.refs > 0:
		case entry.state == absent:
			delete(b.all, leaf)
		default:
			unused = append(unused, leaf)
		}
	}
	return unused
}

// stale reports whether a leaf no longer belongs in loose or obsolete. The caller holds mu.
func (b *blocks) stale(leaf wire.Digest) bool {
	entry := b.all[leaf]
	return entry.refs > 0 || entry.state == absent
}

// expire makes the loose blocks obsolete.
func (b *blocks) expire() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.obsolete, b.loose = slices.DeleteFunc(append(b.obsolete, b.loose...), b.stale), nil
}

// unused returns the number of loose and obsolete blocks.
func (b *blocks) unused() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.loose = slices.DeleteFunc(b.loose, b.stale)
	return len(b.loose) + len(b.obsolete)
}

// sweep deletes obsolete blocks until only keep are left, or ctx ends. It returns the first error.
func (b *blocks) sweep(ctx context.Context, keep int) (failed error) {
	for more := true; more && ctx.Err() == nil; {
		var err error
		if more, err = b.deleteOne(keep); failed == nil {
			failed = err
		}
	}
	return failed
}

// deleteOne deletes an obsolete block, and reports whether there were more than keep. A block that cannot be deleted
// becomes loose, so that a later sweep tries again.
func (b *blocks) deleteOne(keep int) (found bool, err error) {
	b.names.Lock()
	defer b.names.Unlock()
	if b.closed {
		return false, nil
	}
	leaf, found := b.takeObsolete(keep)
	if !found {
		return false, nil
	}
	if err = remove(b.disk, b.path(leaf)); err != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.all[leaf], b.loose = block{b.all[leaf].refs, suspect}, append(b.loose, leaf)
	}
	return true, err
}

// takeObsolete removes the entry of an obsolete block, if there are more than keep.
func (b *blocks) takeObsolete(keep int) (leaf wire.Digest, found bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.obsolete) > keep {
		leaf, b.obsolete = b.obsolete[0], b.obsolete[1:]
		if !b.stale(leaf) {
			delete(b.all, leaf)
			return leaf, true
		}
	}
	return leaf, false
}

// close ends all deletions, because another process may open the directory next.
func (b *blocks) close() {
	b.names.Lock()
	defer b.names.Unlock()
	b.closed = true
}

// name gives a synced file the name of its block, to which the caller has a reference. It may replace a damaged file.
// A directory with that name is moved aside.
func (b *blocks) name(temporary string, leaf wire.Digest) error {
	b.names.Lock()
	defer b.names.Unlock()
	path := b.path(leaf)
	err := b.disk.Rename(temporary, path)
	if errors.Is(err, fs.ErrExist) || errors.Is(err, syscall.EISDIR) {
		if err = b.disk.Rename(path, fmt.Sprintf("%s.foreign-%08x", path, rand.Uint32())); err == nil {
			err = b.disk.Rename(temporary, path)
		}
	}
	if err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.all[leaf] = block{b.all[leaf].refs, sound}
	return nil
}

// syncNames makes the names of all blocks durable, also those that an earlier process has given.
func (b *blocks) syncNames() (err error) {
	b.syncing.Lock()
	defer b.syncing.Unlock()
	if b.settled {
		err = b.disk.SyncDir(b.dir)
	} else {
		err = settle(b.disk, b.dir)
	}
	b.settled = err == nil
	return err
}

// read fills into with the file of a block, without verifying it. A missing or short file is ErrDamaged.
func (b *blocks) read(into []byte, leaf wire.Digest) error {
	f, err := large(b.disk.Open(b.path(leaf)))
	if err == nil {
		_, err = f.ReadAt(into, 0)
		_ = f.Close() // nothing was written to it
	}
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.EISDIR):
		return fmt.Errorf("%w: %s is missing", ErrDamaged, b.path(leaf))
	case errors.Is(err, io.EOF): // not the end of a Stream
		return fmt.Errorf("%w: %s is truncated", ErrDamaged, b.path(leaf))
	}
	return err
}

// verify is read, but checks the hash, and records the result. Damage in a sound block makes all blocks suspect.
func (b *blocks) verify(into []byte, leaf wire.Digest) error {
	err := b.read(into, leaf)
	if err == nil && merkle.Leaf(into) != leaf {
		err = fmt.Errorf("%w: hash mismatch in %s", ErrDamaged, b.path(leaf))
	}
	switch damaged := errors.Is(err, ErrDamaged) || errors.Is(err, syscall.EIO); {
	case err == nil:
		b.mark(leaf, sound)
	case damaged && b.state(leaf) == sound:
		b.suspectAll()
	default:
		b.mark(leaf, suspect)
	}
	return err
}

// confirm verifies the suspect blocks of a list, and returns the first failure.
func (b *blocks) confirm(l *list) error {
	var buffer []byte
	for i, leaf := range l.leaves {
		if b.state(leaf) == sound {
			continue
		}
		_, size := l.manifest.Extent(i)
		buffer = slices.Grow(buffer[:0], size)[:size]
		if err := b.verify(buffer, leaf); err != nil {
			return err
		}
	}
	return nil
}
