package checkpoints

import (
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/keeper"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/snapshot"
)

var errNoCheckpoint = errors.New("a checkpoint that the write-ahead log depends on is missing from the directory \"" +
	Directory + "\"")

// Initial returns the arguments of host.Fetched with which a new core begins a later epoch. The state is nil if that
// checkpoint is missing or damaged; the caller then runs Seek. Initial waits for the disk.
func (s *Service) Initial() (*effect.State, wire.Digest, error) {
	t := s.At(s.o.Began)
	if d := s.forced(); d != nil {
		// A checkpoint of the discarded history would be taken for the one of its ordinal in the new history.
		if err := s.rollBack(s.o.Began); err != nil {
			return nil, t.Digest, fmt.Errorf("cannot remove a checkpoint that a forced reconfiguration rolled back: %w", err)
		}
		t.Digest = d.Change.Survivors.Digest
	}
	from := s.store.Find(t.Digest)
	if from == nil {
		return nil, t.Digest, nil
	}
	c, err := s.read(from)
	if errors.Is(err, snapshot.ErrDamaged) {
		return nil, t.Digest, nil
	}
	if err != nil {
		return nil, t.Digest, fmt.Errorf("cannot read the initial state of the epoch: %w", err)
	}
	s.Known(t)
	return c.Due.State, t.Digest, nil
}

// RecallInitial marks the first checkpoint of a later epoch as stable again after a restart. The WAL does not say so
// until a quorum of this epoch has voted, and the members that lack the state cannot vote before f+1 peers report it.
// RecallInitial waits for the disk.
func (s *Service) RecallInitial() error {
	if s.o.Began > 0 {
		if first := s.StoredInitial(); first.Ordinal != 0 {
			s.Known(first)
		}
		return nil
	}
	for _, m := range s.store.List() { // the replica has fetched its first state
		c, err := s.store.Get(m.Ordinal)
		if err != nil {
			continue // it has been removed meanwhile
		}
		head, err := c.Head()
		if errors.Is(err, snapshot.ErrDamaged) {
			continue
		} else if err != nil {
			return fmt.Errorf("cannot read checkpoint %d: %w", m.Ordinal, err)
		}
		if due, _, err := parseHead(head, 0); err == nil && due.State.Begins == s.o.Config.Cluster.Epoch {
			s.Known(s.At(m.Ordinal))
			break
		}
	}
	return nil
}

// After implements delivery.Checkpoints. It waits for the disk, and for peers if it has to replace a history.
func (s *Service) After(ordinal uint64) (*delivery.Checkpoint, error) {
	c, err := s.load(ordinal)
	if err != nil {
		return nil, err
	}
	s.attachHistory(c)
	wrong := c.Open != nil && s.o.Trust.Wrong(ordinal)
	s.step(func(k *keeper.Keeper) {
		c.Wrong, s.stats.Restored = !k.Install(ordinal) && wrong, ordinal
		if c.Open == nil {
			k.Return(ordinal)
		}
	})
	return c, nil
}

// load reads the head of the checkpoint of an ordinal.
func (s *Service) load(ordinal uint64) (*delivery.Checkpoint, error) {
	from, err := s.store.Get(ordinal)
	if err == nil {
		if c, err := s.read(from); !errors.Is(err, snapshot.ErrDamaged) || !s.canRefetch(ordinal) {
			return c, err
		}
	}
	if s.canRefetch(ordinal) {
		from, err = s.refetch(ordinal)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: ordinal %d: %w", errNoCheckpoint, ordinal, err)
	}
	return s.read(from)
}

// read reads the head of a stored checkpoint.
func (s *Service) read(from *snapshot.Checkpoint) (*delivery.Checkpoint, error) {
	head, err := from.Head()
	if err != nil {
		return nil, err
	}
	d, data, err := s.parse(from.Digest(), head)
	if err != nil {
		return nil, err
	}
	c := &delivery.Checkpoint{Due: d}
	if ordinal := d.State.Ordinal; data {
		c.Open = func() (io.ReadCloser, error) {
			s.step(func(k *keeper.Keeper) { k.BeginRead(ordinal) })
			unpin := func() { s.step(func(k *keeper.Keeper) { k.EndRead(ordinal) }) }
			return &pinnedStream{from.Application(), sync.OnceFunc(unpin)}, nil
		}
	}
	return c, nil
}

// parse decodes a head. The checkpoint of a forced reconfiguration has the form of the previous epoch.
func (s *Service) parse(digest wire.Digest, head []byte) (*delivery.Due, bool, error) {
	forced := s.forced()
	if forced == nil || forced.Change.Survivors.Digest != digest {
		return parseHead(head, s.o.Shared.Group().N())
	}
	d, data, err := parseHead(head, 0)
	if err == nil {
		d.State, err = host.CarrySurvivors(d.State, forced)
	}
	return d, data, err
}

// pinnedStream keeps its checkpoint in the store until it is closed.
type pinnedStream struct {
	*snapshot.Stream
	unpin func()
}

// Close implements io.Closer.
func (p *pinnedStream) Close() error {
	p.unpin()
	return nil
}
