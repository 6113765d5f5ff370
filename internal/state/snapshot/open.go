package snapshot

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/storage/file"
)

// ownName matches every name that the store of any release generates. Releases up to 1.9.0 also kept spare files, and
// the journal of a transfer.
var ownName = regexp.MustCompile(
	`^(\d{20}(\.ckpt(\.old)?|\.writing|-[0-9a-f]{16}\.(part|have))|(names|trial|spare2?)\.writing)$`)

// Open opens the checkpoints in a folder. Files of other replicas or versions are refused, damaged ones removed, and so
// is what was being written when the replica crashed. Files with foreign names are ignored. Options.OwnersForgotten
// makes an exception.
func Open(o Options) (*Store, error) {
	if err := cmp.Or[file.Disk](o.Disk, file.System{}).MakeDir(o.Dir); err != nil {
		return nil, fmt.Errorf("snapshot: %w; the parent directory must exist and be writable", err)
	}
	s, err := scan(o)
	if err != nil || len(s.kept) == 0 {
		return s, err
	}
	// The checkpoint that was finished last may have its name only in the system's memory.
	if err := s.withRoom(func() error { return settle(s.disk, o.Dir) }); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// scan is Open without the steps that need space.
func scan(o Options) (*Store, error) {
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
	s := &Store{o: o, disk: o.Disk, blocks: &blocks{disk: o.Disk, dir: filepath.Join(o.Dir, BlocksDir)}}
	names, err := s.disk.List(o.Dir)
	if err != nil {
		return nil, fmt.Errorf("snapshot: %w", err)
	}
	if err = s.findAll(names); err == nil {
		err = s.findBlocks()
	}
	slices.SortFunc(s.kept, func(a, b *Checkpoint) int { return cmp.Compare(a.manifest.Ordinal, b.manifest.Ordinal) })
	slices.SortFunc(s.partial, func(a, b *partial) int { return cmp.Compare(a.manifest.Ordinal, b.manifest.Ordinal) })
	for _, p := range slices.Clone(s.partial) {
		if surplus := len(s.partial) > maxPartial || s.Find(p.manifest.Digest()) != nil; surplus && err == nil {
			err = s.discard(p)
		}
	}
	if err != nil {
		s.Close()
		return nil, err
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

// findBlocks takes the references of all lists, and ignores a checkpoint that lacks a block. Its other blocks stay for
// the next checkpoint or transfer.
func (s *Store) findBlocks() error {
	if err := s.blocks.scan(); err != nil {
		return err
	}
	for _, c := range slices.Clone(s.kept) {
		if s.blocks.adopt(c.shared()) {
			continue
		}
		s.leave(c)
		s.incomplete, s.protected = append(s.incomplete, c), append(s.protected, c.shared()...)
		s.o.Note(fmt.Sprintf("ignoring %s: a block is missing from %s; if that directory is not mounted or was copied "+
			"in part, restore it and restart; if the block is lost and the disk is full, delete this file",
			c.path, s.blocks.dir))
	}
	if len(s.incomplete) > 0 {
		s.blocks.suspectAll()
	}
	for _, leaf := range s.protected {
		s.blocks.hold(leaf)
	}
	for _, p := range s.partial {
		for _, leaf := range p.leaves {
			s.blocks.hold(leaf)
		}
	}
	return nil
}

// find takes up a file of the folder, or removes it.
func (s *Store) find(name string, names []string) error {
	path := filepath.Join(s.o.Dir, name)
	if !ownName.MatchString(name) {
		return nil
	}
	switch filepath.Ext(name) {
	case endWriting, ".have":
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
	l, err := load(f, s.o.Owner, s.o.Once)
	complete := err == nil && name == completeName(l.manifest.Ordinal)
	if !complete || l.format == Format {
		_ = f.Close() // nothing was written to it
		f = nil
	}
	switch {
	case complete:
		c := newCheckpoint(s, path, l)
		c.whole, s.kept = f, append(s.kept, c)
		return nil
	case errors.Is(err, ErrDamaged) && (!s.o.refuseDamage || filepath.Ext(name) != endComplete):
		s.o.Note(fmt.Sprintf("removed %s: %v", path, err))
	case err != nil:
		return fmt.Errorf("%s: %w", path, err)
	case filepath.Ext(name) != endPartial:
		s.o.Note(fmt.Sprintf("removed %s: it has the checkpoint of ordinal %d", path, l.manifest.Ordinal))
	case l.format == Format:
		s.partial = append(s.partial, &partial{list: *l, path: path})
		return nil
	}
	return s.remove(path)
}
