package snapshot

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/merkle"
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
	// LeastSpare is how many bytes a checkpoint has at least whose file the next one is written over; 0 is leastSpare.
	LeastSpare int64
}

// Store is the checkpoints of one replica. It is safe for concurrent use. List, Get and Find never wait for the disk.
type Store struct {
	o    Options
	disk file.Disk

	index sync.Mutex // a change of kept needs both locks, and a read either

	mu      iolock.Mutex
	stable  uint64        // the ordinal that Keep was given last
	kept    []*Checkpoint // by ascending ordinal, one for each
	partial []*partial    // the newest last
	spares  []*spare      // by ascending ordinal
	writing bool
}

// Endings of names.
const (
	endComplete = ".ckpt"    // a checkpoint
	endWriting  = ".writing" // one that is being made
	endPartial  = ".part"    // one that is being fetched
	endJournal  = ".have"    // which blocks of it are there
	endReplaced = ".old"     // after the name of a checkpoint: the one before, until the new one's name is durable
)

// ownName matches every name that the store of any release generates, except spareNames.
var ownName = regexp.MustCompile(`^(\d{20}(\.ckpt(\.old)?|\.writing|-[0-9a-f]{16}\.(part|have))|names\.writing)$`)

// Open opens the checkpoints in a folder. Files of other replicas or versions are refused, damaged ones removed, and so
// is what was being written when the replica crashed. Files with foreign names are ignored. Options.OwnersForgotten
// makes an exception.
func Open(o Options) (*Store, error) {
	if o.Disk == nil {
		o.Disk = file.System{}
	}
	if o.Note == nil {
		o.Note = func(string) {}
	}
	if o.BlockSize == 0 {
		o.BlockSize = merkle.Size
	}
	if o.BlockSize < merkle.MinSize || o.BlockSize > merkle.MaxSize {
		return nil, fmt.Errorf("snapshot: block size of %d bytes: must be from %d to %d",
			o.BlockSize, merkle.MinSize, merkle.MaxSize)
	}
	if o.LeastSpare == 0 {
		o.LeastSpare = leastSpare
	}
	s := &Store{o: o, disk: o.Disk}
	if err := s.disk.MakeDir(o.Dir); err != nil {
		return nil, fmt.Errorf("snapshot: %w; the parent directory must exist and be writable", err)
	}
	names, err := s.disk.List(o.Dir)
	if err != nil {
		return nil, fmt.Errorf("snapshot: %w", err)
	}
	if err = s.findAll(names); err == nil {
		err = s.settle()
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	slices.SortFunc(s.kept, func(a, b *Checkpoint) int { return cmp.Compare(a.manifest.Ordinal, b.manifest.Ordinal) })
	slices.SortFunc(s.partial, func(a, b *partial) int { return cmp.Compare(a.manifest.Ordinal, b.manifest.Ordinal) })
	for len(s.partial) > maxPartial {
		s.discard(s.partial[0])
	}
	return s, nil
}

// findAll opens the files of the directory, and applies Options.OwnersForgotten.
func (s *Store) findAll(names []string) error {
	var foreign []string
	var refusal error
	for _, name := range names {
		if err := s.find(name, names); s.o.OwnersForgotten && errors.Is(err, ErrForeign) {
			foreign, refusal = append(foreign, name), err
		} else if err != nil {
			return err
		}
	}
	if len(foreign) == 0 {
		return nil
	}
	newest := slices.Max(foreign) // a name begins with its ordinal
	if !slices.ContainsFunc(s.kept, func(c *Checkpoint) bool { return filepath.Base(c.path) > newest }) {
		return refusal
	}
	for _, name := range foreign {
		path := filepath.Join(s.o.Dir, strings.TrimSuffix(name, endReplaced))
		s.o.Note(fmt.Sprintf("removed %s: no stored reconfiguration names its owner, and it is outdated", path))
		if err := s.remove(path); err != nil {
			return err
		}
	}
	return nil
}

// settle makes durable which checkpoints were found. The one that was finished last may have its name in the system's
// memory only, and the system may take the folder for written after a sync that failed; it does not once the folder
// has changed.
func (s *Store) settle() error {
	if len(s.kept) == 0 {
		return nil
	}
	path := filepath.Join(s.o.Dir, "names"+endWriting)
	f, err := Create(s.disk, path, 0)
	if err == nil {
		err = errors.Join(f.Close(), s.disk.Remove(path), s.disk.SyncDir(s.o.Dir))
	}
	if err != nil {
		return explain(fmt.Errorf("snapshot: cannot sync %s: %w", s.o.Dir, err))
	}
	return nil
}

// find takes up a file of the folder, or removes it.
func (s *Store) find(name string, names []string) error {
	path := filepath.Join(s.o.Dir, name)
	if slices.Contains(spareNames[:], name) {
		return s.findSpare(path)
	}
	if !ownName.MatchString(name) {
		return nil
	}
	switch filepath.Ext(name) {
	case endWriting:
		return s.remove(path)
	case endJournal:
		if slices.Contains(names, strings.TrimSuffix(name, endJournal)+endPartial) {
			return nil
		}
		return s.remove(path)
	case endReplaced:
		whole := strings.TrimSuffix(name, endReplaced)
		if slices.Contains(names, whole) {
			return s.remove(path)
		}
		if err := s.disk.Rename(path, filepath.Join(s.o.Dir, whole)); err != nil {
			return fmt.Errorf("snapshot: %w", err)
		}
		return s.find(whole, names)
	}
	f, err := large(s.disk.Open(path))
	if err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	m, leaves, err := load(f, s.o.Owner, s.o.Once)
	if err != nil {
		_ = f.Close() // nothing was written to it
		if !errors.Is(err, ErrDamaged) {
			return fmt.Errorf("%s: %w", path, err)
		}
		s.o.Note(fmt.Sprintf("removed %s: %v", path, err))
		return s.remove(path)
	}
	if filepath.Ext(name) == endPartial {
		s.partial = append(s.partial, &partial{path: path, file: f, manifest: m, leaves: leaves, doubtful: true})
		return nil
	}
	if name != completeName(m.Ordinal) {
		_ = f.Close() // nothing was written to it
		s.o.Note(fmt.Sprintf("removed %s: it has the checkpoint of ordinal %d", path, m.Ordinal))
		return s.remove(path)
	}
	s.kept = append(s.kept, newCheckpoint(s, path, f, m, leaves, newBits(m.Count())))
	return nil
}

func completeName(ordinal uint64) string { return fmt.Sprintf("%020d", ordinal) + endComplete }

func partialName(m *merkle.Manifest) string {
	return fmt.Sprintf("%020d-%v", m.Ordinal, m.Digest()) + endPartial
}

// remove removes a file that may be gone already.
func (s *Store) remove(path string) error {
	if err := s.disk.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("snapshot: %w", err)
	}
	return nil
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

// Keep says that the checkpoint of an ordinal is stable. Of those up to there the newest stays, which is not that one
// if it was skipped; older ones are removed, but for the newest few of those that are pinned because somebody is
// fetching them.
func (s *Store) Keep(stable uint64, pinned ...uint64) error {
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

// Undo removes the checkpoints of all ordinals after one, because the cluster goes on as if they had never been.
func (s *Store) Undo(after uint64) (failed error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stable = min(s.stable, after)
	had := len(s.kept)
	for _, c := range slices.Clone(s.kept) {
		if c.manifest.Ordinal > after {
			failed = errors.Join(failed, s.forget(c))
		}
	}
	if len(s.kept) < had { // a power failure must not restore them
		failed = errors.Join(failed, s.disk.SyncDir(s.o.Dir))
	}
	return failed
}

// retireBy applies a retention rule. The caller holds mu.
func (s *Store) retireBy(rule func([]uint64, uint64, []uint64) []uint64, pinned []uint64) (failed error) {
	all, stored := slices.Clone(s.kept), make([]uint64, len(s.kept))
	for i, c := range all {
		stored[i] = c.manifest.Ordinal
	}
	for _, ordinal := range rule(stored, s.stable, pinned) {
		if c := all[slices.Index(stored, ordinal)]; s.leaveUnleased(c) {
			failed = errors.Join(failed, s.retire(c))
		}
	}
	return failed
}

// forget removes a checkpoint. The caller holds mu.
func (s *Store) forget(c *Checkpoint) error {
	s.leave(c)
	c.close()
	return s.remove(c.path)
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

// drop removes a checkpoint that is damaged.
func (s *Store) drop(c *Checkpoint, block int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Contains(s.kept, c) {
		s.o.Note(fmt.Sprintf("removed %s: hash mismatch in block %d", c.path, block))
		if err := s.forget(c); err != nil {
			s.o.Note(fmt.Sprintf("%s cannot be removed: %v", c.path, err))
		}
	}
}

// install takes up a checkpoint whose file is durable under a temporary name, in the place of one of its ordinal. If
// that fails the one before stays: a start may need it. checked is the blocks that need not be checked again.
func (s *Store) install(from string, f file.LargeFile, m merkle.Manifest, leaves []wire.Digest,
	checked bits) (*Checkpoint, error) {
	path := filepath.Join(s.o.Dir, completeName(m.Ordinal))
	s.mu.Lock()
	defer s.mu.Unlock()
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
		if err := s.remove(path + endReplaced); err != nil {
			s.o.Note(fmt.Sprintf("%s cannot be removed: %v", path+endReplaced, err))
		}
	}
	c := newCheckpoint(s, path, f, m, leaves, checked)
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
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	return err
}
