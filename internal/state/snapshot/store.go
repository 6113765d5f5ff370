package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/iolock"
	"github.com/primebft/prime/storage/file"
)

// Limits of a store.
const (
	// MaxUnstable is how many checkpoints may wait to be known as stable. For another one the oldest has to go.
	MaxUnstable = 4
	// MaxPinned is how many more are kept because somebody is fetching them, or a start would need them: of those that
	// are older than the stable one, and of those that wait.
	MaxPinned = 6
	// maxPartial is how many transfers that have not ended are kept, for what they have in common with others.
	maxPartial = 2
)

// Errors of a store.
var (
	// ErrFull is a disk without room for another checkpoint. Whoever gets it goes on without that checkpoint.
	ErrFull = errors.New("snapshot: no space for a checkpoint")
	// ErrBusy is a checkpoint that is not made because another one is being made.
	ErrBusy = errors.New("snapshot: another checkpoint is being written")
	// ErrMissing is a checkpoint that the store does not have.
	ErrMissing = errors.New("snapshot: there is no such checkpoint")
)

// Options are how checkpoints are kept.
type Options struct {
	Dir   string              // folder; it is made if it is not there, and nobody else may use it
	Owner [32]byte            // whose checkpoints they are; those of others are refused
	Once  func([32]byte) bool // accepts the owners whose checkpoints this one has inherited; may be nil
	Disk  file.Disk           // nil: file.System
	Note  func(string)        // is told, for the log, what was removed because it was damaged; nil: nobody is
	// OwnersForgotten says that Once no longer knows the oldest owners. Their files are then removed instead of refused,
	// if they precede an accepted checkpoint. A fetcher can keep a checkpoint pinned for any number of epochs.
	OwnersForgotten bool
	// BlockSize is the size of the blocks of new checkpoints, bytes; 0 is merkle.Size. It has to be the same at all
	// replicas.
	BlockSize int

	refuseDamage bool // a damaged checkpoint is an error, and is not removed
}

// Store is the checkpoints of one replica. It is safe for concurrent use. List, Get and Find never wait for the disk.
type Store struct {
	o      Options
	disk   file.Disk
	blocks *blocks

	losses  atomic.Uint64 // see Losses
	overrun atomic.Bool   // the last transfer ran out of space, although the disk had reported enough

	index sync.Mutex // a change of kept needs both locks, and a read either

	mu      iolock.Mutex
	stable  uint64        // the ordinal that Keep was given last
	kept    []*Checkpoint // by ascending ordinal, one for each
	partial []*partial    // the newest last
	writing bool
	// incomplete are the lists for which Open has not found all blocks. Their files stay until the next checkpoint, so
	// that a later Open accepts them if the blocks have been restored.
	incomplete []*Checkpoint
	protected  []wire.Digest // their references, until a write of the store lacks space
}

// Endings of names.
const (
	endComplete = ".ckpt"    // a checkpoint
	endWriting  = ".writing" // one that is being made
	endPartial  = ".part"    // one that is being fetched
	endReplaced = ".old"     // after the name of a checkpoint: the one before, until the new one's name is durable
)

func completeName(ordinal uint64) string { return fmt.Sprintf("%020d", ordinal) + endComplete }

func partialName(m *merkle.Manifest) string {
	return fmt.Sprintf("%020d-%v", m.Ordinal, m.Digest()) + endPartial
}

func (s *Store) remove(path string) error { return remove(s.disk, path) }

// newest returns the checkpoint with the highest ordinal; nil if there is none.
func (s *Store) newest() *Checkpoint {
	s.index.Lock()
	defer s.index.Unlock()
	if len(s.kept) == 0 {
		return nil
	}
	return s.kept[len(s.kept)-1]
}

// newestCount returns the number of blocks of the newest checkpoint, as an estimate of the state's size.
func (s *Store) newestCount() int {
	if c := s.newest(); c != nil {
		return len(c.leaves)
	}
	return 0
}

// List is the manifests of all checkpoints, by ascending ordinal.
func (s *Store) List() []merkle.Manifest {
	s.index.Lock()
	defer s.index.Unlock()
	list := make([]merkle.Manifest, len(s.kept))
	for i, c := range s.kept {
		list[i] = c.manifest
	}
	return list
}

// Get is the checkpoint of an ordinal; ErrMissing if there is none.
func (s *Store) Get(ordinal uint64) (*Checkpoint, error) {
	s.index.Lock()
	defer s.index.Unlock()
	for _, c := range s.kept {
		if c.manifest.Ordinal == ordinal {
			return c, nil
		}
	}
	return nil, fmt.Errorf("%w: ordinal %d", ErrMissing, ordinal)
}

// Find is the checkpoint with a digest; nil if there is none.
func (s *Store) Find(digest wire.Digest) *Checkpoint {
	s.index.Lock()
	defer s.index.Unlock()
	for _, c := range s.kept {
		if c.digest == digest {
			return c
		}
	}
	return nil
}

// Keep is Prune, and then deletes the obsolete blocks.
func (s *Store) Keep(stable uint64, pinned ...uint64) error {
	return errors.Join(s.Prune(stable, pinned...), s.Sweep(context.Background()))
}

// Prune says that the checkpoint of an ordinal is stable. Of those up to there the newest stays, which is not that one
// if it was skipped; older ones are removed, but for the newest few of those that are pinned because a peer is
// fetching them. Their blocks wait for Sweep.
func (s *Store) Prune(stable uint64, pinned ...uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stable = max(s.stable, stable)
	failed := s.retireBy(Obsolete, pinned)
	for i := len(s.partial) - 1; i >= 0; i-- {
		if p := s.partial[i]; p.manifest.Ordinal < s.stable && !p.active && !slices.Contains(pinned, p.manifest.Ordinal) {
			failed = errors.Join(failed, s.discard(p))
		}
	}
	return failed
}

// Undo removes the checkpoints of all ordinals after one, because the cluster goes on as if they had never been. The
// next checkpoint or transfer may share their blocks.
func (s *Store) Undo(after uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stable = min(s.stable, after)
	return s.forget(func(c *Checkpoint) bool { return c.manifest.Ordinal > after })
}

// retireBy applies a retention rule. The caller holds mu.
func (s *Store) retireBy(rule func([]uint64, uint64, []uint64) []uint64, pinned []uint64) error {
	all, stored := slices.Clone(s.kept), make([]uint64, len(s.kept))
	for i, c := range all {
		stored[i] = c.manifest.Ordinal
	}
	var left []*Checkpoint
	for _, ordinal := range rule(stored, s.stable, pinned) {
		if c := all[slices.Index(stored, ordinal)]; s.leaveUnleased(c) {
			left = append(left, c)
		}
	}
	return s.removeLists(left, s.blocks.release)
}

// forget removes the chosen checkpoints, also leased ones, and leaves their blocks loose. The caller holds mu.
func (s *Store) forget(chosen func(*Checkpoint) bool) error {
	count := s.newestCount()
	left := slices.DeleteFunc(slices.Clone(s.kept), func(c *Checkpoint) bool { return !chosen(c) })
	for _, c := range left {
		s.leave(c)
	}
	return errors.Join(s.removeLists(left, func(leaves []wire.Digest) { s.blocks.loosen(leaves, count) }),
		s.removeIncomplete(chosen))
}

// removeIncomplete durably removes the chosen incomplete lists. The caller holds mu.
func (s *Store) removeIncomplete(chosen func(*Checkpoint) bool) error {
	left := slices.DeleteFunc(slices.Clone(s.incomplete), func(c *Checkpoint) bool { return !chosen(c) })
	s.incomplete = slices.DeleteFunc(s.incomplete, func(c *Checkpoint) bool { return slices.Contains(left, c) })
	err := s.removeLists(left, func([]wire.Digest) {})
	if len(s.incomplete) == 0 {
		s.unprotect()
	}
	return err
}

// unprotect makes the blocks of the incomplete lists loose. The caller holds mu.
func (s *Store) unprotect() {
	s.blocks.loosen(s.protected, s.blocks.unused()+len(s.protected))
	s.protected = nil
}

// removeLists durably removes the files of checkpoints that have left the store, and then ends their references. It
// does that after an error too: if such a list is found again, Open checks that it has all blocks.
func (s *Store) removeLists(left []*Checkpoint, release func([]wire.Digest)) (failed error) {
	if len(left) == 0 {
		return nil
	}
	for _, c := range left {
		c.close()
		failed = errors.Join(failed, s.remove(c.path))
	}
	failed = errors.Join(failed, s.disk.SyncDir(s.o.Dir))
	for _, c := range left {
		release(c.shared())
	}
	return failed
}

func (s *Store) leave(c *Checkpoint) {
	s.index.Lock()
	defer s.index.Unlock()
	s.kept = slices.DeleteFunc(s.kept, func(other *Checkpoint) bool { return other == c })
}

// leaveUnleased is leave, unless the checkpoint is leased. It reports whether it has left.
func (s *Store) leaveUnleased(c *Checkpoint) bool {
	s.index.Lock()
	defer s.index.Unlock()
	if c.leases.Load() > 0 {
		return false
	}
	s.kept = slices.DeleteFunc(s.kept, func(other *Checkpoint) bool { return other == c })
	return true
}

// drop reads a block that seemed damaged once more, because a writer may have replaced it since. If it is still
// damaged, drop removes every checkpoint that shares it. It returns the result of that read.
func (s *Store) drop(c *Checkpoint, into []byte, block int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	damage := c.verify(into, block)
	if !errors.Is(damage, ErrDamaged) {
		return damage
	}
	defer s.losses.Add(1) // afterwards, so that a caller of Losses no longer finds the checkpoints
	err := s.forget(func(other *Checkpoint) bool {
		shares := other == c || c.format == Format && slices.Contains(other.shared(), c.leaves[block])
		if shares {
			s.o.Note(fmt.Sprintf("removed %s: %v", other.path, damage))
		}
		return shares
	})
	if err != nil {
		s.o.Note(fmt.Sprintf("cannot remove a damaged checkpoint: %v", err))
	}
	return damage
}

// Losses counts how often since Open damage has removed checkpoints, or has failed a new one. It never waits.
func (s *Store) Losses() uint64 { return s.losses.Load() }

// install takes up a checkpoint whose list is durable under a temporary name, in the place of one of its ordinal. The
// checkpoint takes over the caller's references. If install fails, it removes the list, and the one before stays: a
// start may need it.
func (s *Store) install(from string, l *list) (_ *Checkpoint, err error) {
	m := &l.manifest
	path := filepath.Join(s.o.Dir, completeName(m.Ordinal))
	s.mu.Lock()
	defer s.mu.Unlock()
	defer func() {
		if err != nil {
			_ = s.remove(from) // otherwise Open removes it
		}
	}()
	if err := s.blocks.confirm(l); err != nil {
		return nil, err
	}
	before := slices.IndexFunc(s.kept, func(c *Checkpoint) bool { return c.manifest.Ordinal == m.Ordinal })
	if before >= 0 {
		if err := s.disk.Rename(path, path+endReplaced); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("snapshot: %w", err)
		}
	}
	if err := s.name(from, path); err != nil {
		if before >= 0 {
			err = errors.Join(err, s.disk.Rename(path+endReplaced, path))
		}
		return nil, fmt.Errorf("snapshot: %w", err)
	}
	if before >= 0 {
		s.kept[before].close()
		s.blocks.release(s.kept[before].shared())
		if err := s.remove(path + endReplaced); err != nil {
			s.o.Note(fmt.Sprintf("%s cannot be removed: %v", path+endReplaced, err))
		}
	}
	if err := s.removeIncomplete(func(c *Checkpoint) bool { return c.path != path }); err != nil {
		s.o.Note(fmt.Sprintf("cannot remove an incomplete checkpoint: %v", err))
	}
	s.incomplete = nil // the new list has replaced one of its ordinal
	s.unprotect()
	s.blocks.expire()
	c := newCheckpoint(s, path, l)
	s.index.Lock()
	defer s.index.Unlock()
	if before >= 0 {
		s.kept = slices.Delete(s.kept, before, before+1)
	}
	s.kept = append(s.kept, c)
	slices.SortFunc(s.kept, func(a, b *Checkpoint) int { return cmp.Compare(a.manifest.Ordinal, b.manifest.Ordinal) })
	return c, nil
}

// name gives a file its name for good. If that fails, it has the one before: whoever wrote it removes it, or tries
// again, by the name that it knows.
func (s *Store) name(from, path string) error {
	if err := s.disk.Rename(from, path); err != nil {
		return err
	}
	if err := s.disk.SyncDir(s.o.Dir); err != nil {
		return errors.Join(err, s.disk.Rename(path, from))
	}
	return nil
}

// explain names a full disk.
func explain(err error) error {
	if fsutil.LacksSpace(err) && !errors.Is(err, ErrFull) {
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	return err
}
