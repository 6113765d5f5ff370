package checkpoints

import (
	"errors"
	"fmt"
	"io"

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
// checkpoint is missing or damaged; the caller then runs FetchInitial. Initial waits for the disk.
func (s *Service) Initial() (*effect.State, wire.Digest, error) {
	t := s.Attested(s.o.Began)
	if d := s.forced(); d != nil {
		t.Digest = d.Change.Survivors.Digest
		if err := s.joinHistory(transfer.Target{Ordinal: s.o.Began, Digest: t.Digest}, s.o.Began); err != nil {
			return nil, t.Digest, err
		}
	} else if s.o.Began > 0 { // the replica has seen the end of the previous epoch
		s.o.Applier.Judge(func(trust *recovery.Trust) { trust.Follow(s.o.Config.Cluster.Epoch) })
	}
	c, err := s.lease(t.Digest)
	if errors.Is(err, snapshot.ErrMissing) || errors.Is(err, snapshot.ErrDamaged) {
		return nil, t.Digest, nil
	} else if err != nil {
		return nil, t.Digest, fmt.Errorf("cannot read the initial state of the epoch: %w", err)
	}
	defer c.Release()
	s.Known(t)
	return c.Due.State, t.Digest, nil
}

// joinHistory durably gives up what conflicts with the checkpoint at which the replica enters its epoch.
//
// A checkpoint after kept is of a discarded history, and would keep the replica from writing its own. It is removed
// before the record of a divergence there, or a crash could leave a diverged checkpoint that counts as sound.
//
// A state from before a forced reconfiguration is condemned. An equal position does not imply an equal state, and
// neither does a copy of the checkpoint in the store.
func (s *Service) joinHistory(first transfer.Target, kept uint64) error {
	own := s.At(first.Ordinal)
	if err := s.store.Undo(kept); err != nil {
		return fmt.Errorf("cannot remove a checkpoint that a forced reconfiguration rolled back: %w", err)
	}
	if own == first || own.Ordinal > kept {
		own.Digest = wire.Digest{}
	}
	forced, _, oldest := s.o.Changes.Branches()
	replaceable := s.o.Applier.Replaceable()
	s.o.Applier.Judge(func(t *recovery.Trust) {
		t.RollBack(kept)
		if replaceable && t.Predates(forced) {
			t.Force(transfer.Target{Ordinal: first.Ordinal, Digest: own.Digest})
		} else if replaceable && t.Predates(oldest) { // the chain no longer shows whether there was one
			t.Condemn()
		}
		t.Follow(s.o.Config.Cluster.Epoch)
	})
	defer s.keepEvidence()
	return s.o.Applier.SaveTrust()
}

// Attested is At, but returns the quorum's checkpoint of the ordinal if that has overruled the stored one, or zero if
// that checkpoint is not known.
func (s *Service) Attested(ordinal uint64) transfer.Target {
	if t, overruled := s.o.Applier.Trust().Ruling(ordinal); overruled {
		return t
	}
	return s.At(ordinal)
}

// StableTime returns the agreed timestamp of the stable checkpoint, or 0 if that is not stored. It waits for the disk.
func (s *Service) StableTime() int64 {
	c, err := s.lease(s.stable().Digest)
	if err != nil {
		return 0
	}
	defer c.Release()
	return c.Due.State.Time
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
	s.step(func(*keeper.Keeper) { s.stats.Restored = ordinal })
	return c, nil
}

// load leases the checkpoint of an ordinal.
func (s *Service) load(ordinal uint64) (*delivery.Checkpoint, error) {
	c, err := s.lease(s.At(ordinal).Digest)
	missing := errors.Is(err, snapshot.ErrMissing)
	if (missing || errors.Is(err, snapshot.ErrDamaged)) && s.canRefetch(ordinal) {
		missing, err = true, s.refetch(ordinal)
		if err == nil {
			return s.lease(s.At(ordinal).Digest)
		}
	}
	if missing {
		return nil, fmt.Errorf("%w: ordinal %d: %w", errNoCheckpoint, ordinal, err)
	}
	return c, err
}

// lease leases a checkpoint of this epoch, and reads its head.
func (s *Service) lease(digest wire.Digest) (*delivery.Checkpoint, error) {
	return leaseWith(s.store, digest,
		func(head []byte) (*delivery.Due, bool, error) { return s.parse(digest, head) })
}

// Lease leases a checkpoint of any epoch, and reads its head.
func Lease(store *snapshot.Store, digest wire.Digest) (*delivery.Checkpoint, error) {
	return leaseWith(store, digest, func(head []byte) (*delivery.Due, bool, error) { return parseHead(head, 0) })
}

func leaseWith(store *snapshot.Store, digest wire.Digest,
	parse func(head []byte) (*delivery.Due, bool, error)) (*delivery.Checkpoint, error) {
	from := store.Lease(digest)
	if from == nil {
		return nil, snapshot.ErrMissing
	}
	m, data := from.Manifest(), false
	c := &delivery.Checkpoint{Target: transfer.Target{Ordinal: m.Ordinal, Digest: digest}, Lease: from}
	head, err := from.Head()
	if err == nil {
		c.Due, data, err = parse(head)
	}
	if err == nil && c.Due.State.Ordinal != m.Ordinal {
		err = errHead
	}
	if err != nil {
		from.Release()
		return nil, err
	}
	if data {
		_, c.Bytes = snapshot.ApplicationExtent(&m)
		c.Open = func() (io.ReadCloser, error) {
			store.MakeRoom(lowSpace + m.TotalBytes) // the application may restore its state to the same disk
			return from.Application(), nil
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
