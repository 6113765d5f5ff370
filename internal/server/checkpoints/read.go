package checkpoints

import (
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/keeper"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
)

var errNoCheckpoint = errors.New("a checkpoint that the write-ahead log depends on is missing from the directory \"" +
	Directory + "\"")

// Initial returns the arguments of host.Fetched with which a new core begins a later epoch. The state is nil if that
// checkpoint is missing or damaged; the caller then runs Seek. snapshots says whether the application may have them.
// Initial waits for the disk.
func (s *Service) Initial(snapshots bool) (*effect.State, wire.Digest, error) {
	t := s.Attested(s.o.Began)
	if d := s.forced(); d != nil {
		// A checkpoint of the discarded history would be taken for the one of its ordinal in the new history.
		if err := s.rollBack(s.o.Began); err != nil {
			return nil, t.Digest, fmt.Errorf("cannot remove a checkpoint that a forced reconfiguration rolled back: %w", err)
		}
		t.Digest = d.Change.Survivors.Digest
		if err := s.condemn(t.Digest, snapshots); err != nil {
			return nil, t.Digest, err
		}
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

// condemn durably makes the application install the checkpoint that a forced reconfiguration names. An equal position
// does not imply an equal state, and neither does a copy of that checkpoint in the store.
func (s *Service) condemn(named wire.Digest, snapshots bool) error {
	if !snapshots {
		return nil
	}
	e := recovery.Event{Kind: recovery.Forced, Ordinal: s.o.Began}
	if own := s.At(s.o.Began); own.Digest != named {
		e.Digest = own.Digest
	}
	s.o.Records.Step(e)
	defer s.keepEvidence()
	return s.o.Records.SaveRecovery()
}

// Attested is At, but returns the quorum's checkpoint of the ordinal if that has overruled the stored one, or zero if
// that checkpoint is not known.
func (s *Service) Attested(ordinal uint64) transfer.Target {
	if t, overruled := s.o.Records.Recovery().Verdict(ordinal); overruled {
		return t
	}
	return s.At(ordinal)
}

// StableTime returns the agreed timestamp of the stable checkpoint, or 0 if that is not stored. It waits for the disk.
func (s *Service) StableTime() int64 {
	if from := s.store.Find(s.stable().Digest); from != nil {
		if c, err := s.read(from); err == nil {
			return c.Due.State.Time
		}
	}
	return 0
}

// RecallInitial marks the first checkpoint of a later epoch as stable again after a restart. The WAL does not say so
// until a quorum of this epoch has voted, and the members that lack the state cannot vote before f+1 peers report it.
// RecallInitial waits for the disk.
func (s *Service) RecallInitial() error {
	if s.o.Began > 0 {
		if first := s.StoredInitial(); first.Ordinal != 0 {
			s.Known(s.Attested(first.Ordinal))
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
			s.Known(s.Attested(m.Ordinal))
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
	s.step(func(k *keeper.Keeper) {
		c.Fetched, s.stats.Restored = k.Install(ordinal), ordinal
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
	return s.readWith(from, func(head []byte) (*delivery.Due, bool, error) { return s.parse(from.Digest(), head) })
}

func (s *Service) readWith(from *snapshot.Checkpoint,
	parse func(head []byte) (*delivery.Due, bool, error)) (*delivery.Checkpoint, error) {
	head, err := from.Head()
	if err != nil {
		return nil, err
	}
	d, data, err := parse(head)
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
