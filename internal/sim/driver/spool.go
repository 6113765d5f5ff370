package driver

import (
	"bytes"
	"errors"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/sim/kernel"
	"github.com/primebft/prime/internal/state/transfer"
)

// Spool stands for reader.Spool and its file. The scenario decides when records arrive, and whether they do.
type Spool interface {
	Start(base transfer.Target)
	Discard()
	// Status leaves Stored to the driver.
	Status() recovery.Spool
	// Read waits for the next records after an ordinal. They are whole ordinals of one epoch.
	Read(after uint64) ([]app.Record, error)
}

// steer reports the transfers to the applier, carries out its plan for the spool, and returns the rest.
func (r *Driver) steer() recovery.Transfer {
	f, spool := recovery.Transfers{CoreNeeds: r.keeper.Lacks()}, r.App.Spool
	if spool == nil {
		return r.App.Applier.Steer(f).Transfer
	}
	f.Head, r.long.arrived = r.long.arrived, transfer.Target{}
	if r.long.incoming != nil {
		f.Head, f.Fetching = r.long.incoming.target(), r.long.incoming.Ordinal
	}
	if f.Spool = spool.Status(); f.Spool.Phase == recovery.SpoolConfirming {
		f.Spool = recovery.Spool{Phase: recovery.SpoolConfirming}
	} else if f.Spool.Phase != recovery.NoSpool {
		f.Spool.Stored = r.store.Match(f.Spool.Base.Ordinal, f.Spool.Base.Digest) != nil
	}
	plan := r.App.Applier.Steer(f)
	t := plan.Transfer
	switch t.Spool {
	case recovery.StartSpool:
		spool.Start(f.Head)
	case recovery.DropSpool, recovery.FinishSpool:
		spool.Discard()
	}
	if t.Fetch.Ordinal == 0 || t.Hold == transfer.Assembling && f.Fetching < t.Fetch.Ordinal {
		r.long.incoming = nil
	} else if t.First.Ordinal != 0 && r.long.incoming == nil {
		r.long.incoming, _ = r.env.Source(&effect.Stable{Ordinal: t.First.Ordinal, Digest: t.First.Digest})
		r.long.missing = r.App.Blocks
	}
	if plan.Call.Kind != recovery.None {
		r.scheduleApp()
	}
	return t
}

// FetchInitial is Install by a long transfer, and is repeated with the peers' newest checkpoint. The scenario drops the
// replica's inputs until joins is called.
func (r *Driver) FetchInitial(newest *Checkpoint, joins func(*Checkpoint)) {
	r.keeper.Join(newest.target())
	r.reportStable()
	if r.long.joins == nil {
		r.long.joins = joins
		r.pollKeeper()
	}
}

func (r *Driver) pollKeeper() {
	if !r.keeper.Joined() {
		r.runKeeper(new(host.Output))
		r.later(Task{Kind: kernel.Wake, At: r.env.Now().Add(20 * time.Millisecond)}, r.pollKeeper)
	}
}

// spools reports whether there is a spool that follows a checkpoint.
func (r *Driver) spools(c *Checkpoint) bool {
	if r.App.Spool == nil {
		return false
	}
	s := r.App.Spool.Status()
	return s.Phase != recovery.NoSpool && s.Base == c.target()
}

// closeSpool leaves the spool to the next epoch or process.
func (r *Driver) closeSpool() {
	close(r.long.stop)
	var left recovery.Transfers
	if r.App.Spool.Status().Phase != recovery.NoSpool {
		left.Spool.Phase = recovery.SpoolConfirming
	}
	r.App.Applier.Steer(left)
}

// SpoolBase implements delivery.Checkpoints.
func (r *Driver) SpoolBase() (*delivery.Checkpoint, error) {
	base := r.App.Spool.Status().Base
	if c := r.store.Match(base.Ordinal, base.Digest); c != nil {
		return r.read(c), nil
	}
	return nil, errors.New("the base of the spool is not on the disk")
}

// Spooled implements delivery.Checkpoints.
func (r *Driver) Spooled(after uint64) ([]app.Record, error) { return r.App.Spool.Read(after) }

// Match implements delivery.Checkpoints.
func (r *Driver) Match(t transfer.Target, s app.Snapshot) error {
	defer s.Release()
	var b bytes.Buffer
	switch _, err := s.WriteTo(&b); {
	case err != nil:
		return err
	case r.Ended || r.long.incoming == nil || r.long.incoming.target() != t:
		return errors.New("the transfer has ended")
	case !bytes.Equal(b.Bytes(), r.long.incoming.snapshot):
		return transfer.ErrDiffers
	}
	r.long.missing = 0
	return nil
}
