package driver

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/keeper"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/kernel"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
)

// Checkpoint is a checkpoint: the state of the core, the stream and the application after an ordinal.
type Checkpoint struct {
	Ordinal  uint64
	Digest   wire.Digest
	state    []byte       // effect.State
	stream   delivery.Due // its State has only the ordinal
	snapshot []byte       // of the application; nil if it has none
}

// lease implements delivery.Lease. The leases of a process end with it, so the checkpoint does not count them.
type lease struct {
	counts  map[uint64]int
	ordinal uint64
}

func (l lease) Retain()  { l.counts[l.ordinal]++ }
func (l lease) Release() { l.counts[l.ordinal]-- }

// CheckpointStore is the checkpoints on a machine's disk, by ascending ordinal.
type CheckpointStore []*Checkpoint

// Find returns the checkpoint of an ordinal, or nil.
func (s *CheckpointStore) Find(ordinal uint64) *Checkpoint {
	for _, c := range *s {
		if c.Ordinal == ordinal {
			return c
		}
	}
	return nil
}

func (s *CheckpointStore) Has(ordinal uint64) bool { return s.Find(ordinal) != nil }

// Match returns the checkpoint with an ordinal and a digest, or nil.
func (s *CheckpointStore) Match(ordinal uint64, digest wire.Digest) *Checkpoint {
	if c := s.Find(ordinal); c != nil && c.Digest == digest {
		return c
	}
	return nil
}

// put adds a checkpoint, in place of any other of its ordinal.
func (s *CheckpointStore) put(c *Checkpoint) {
	s.Remove(func(old *Checkpoint) bool { return old.Ordinal == c.Ordinal })
	*s = append(*s, c)
	slices.SortFunc(*s, func(a, b *Checkpoint) int { return cmp.Compare(a.Ordinal, b.Ordinal) })
}

func (s *CheckpointStore) Remove(which func(*Checkpoint) bool) { *s = slices.DeleteFunc(*s, which) }

// retain applies one of the real store's retention rules.
func (r *Driver) retain(rule func([]uint64, uint64, []uint64) []uint64) {
	s, k := r.store, &r.keeper
	stored := make([]uint64, len(*s))
	for i, c := range *s {
		stored[i] = c.Ordinal
	}
	gone := rule(stored, k.Stable().Ordinal, k.Pins(nil))
	s.Remove(func(c *Checkpoint) bool {
		return slices.Contains(gone, c.Ordinal) && r.App.leases[c.Ordinal] == 0 && !r.spools(c)
	})
}

// transfers is to a simulated replica what package checkpoints is to a real one: it carries out the decisions of the
// production keeper.
type transfers struct {
	store    *CheckpointStore
	keeper   keeper.Keeper
	Lacks    *effect.Stable // the checkpoint that is being fetched; nil if none is
	fetching bool           // an attempt is scheduled
	tickAt   clock.Instant
	long     longTransfer
}

// longTransfer is the state of a transfer that takes several attempts. Only a replica with a Spool has such transfers.
type longTransfer struct {
	incoming *Checkpoint       // its head has arrived; nil if there is none
	missing  int               // blocks of it
	arrived  transfer.Target   // the checkpoint that was stored since the last steer
	stop     chan struct{}     // delivery.Options.Stop; nil without a spool
	joins    func(*Checkpoint) // see FetchInitial
}

// runKeeper gives the keeper an output of the host, and does what is due. The keeper's deadline needs no timer, because
// a replica takes a step at least once a second.
func (r *Driver) runKeeper(out *host.Output) {
	now := r.env.Now()
	r.keeper.Handle(r.Host, out)
	if out.Stable != nil {
		r.retain(snapshot.Obsolete)
		r.reportStable()
		r.wakeAwaitingApp()
	}
	if now >= r.tickAt {
		r.tickAt = now.Add(time.Second)
		attested := r.Host.Uncontested()
		r.App.Applier.Learn(transfer.Target{Ordinal: attested.Ordinal, Digest: attested.Digest}, recovery.Attested)
		if missed := r.keeper.Applied(r.App.Applier.Standing().Ordinal); missed != 0 {
			r.reportMissed(missed)
		}
	}
	switch t := r.steer().Fetch; {
	case !r.keeper.Start(now, t):
	case t.Ordinal == 0:
		r.Lacks = nil
	default:
		r.Lacks = &effect.Stable{Ordinal: t.Ordinal, Digest: t.Digest}
		if !r.fetching {
			r.fetching = true
			r.later(Task{Kind: kernel.Fetched}, r.fetch)
		}
	}
}

// reportStable tells the applier the keeper's stable checkpoint.
func (r *Driver) reportStable() { r.App.Applier.Learn(r.keeper.Stable(), recovery.Agreed) }

// Prepare implements delivery.Checkpoints.
func (r *Driver) Prepare(d *delivery.Due) { r.keeper.Reach(d.State.Ordinal) }

// Make implements delivery.Checkpoints.
func (r *Driver) Make(d *delivery.Due, s app.Snapshot) {
	c := &Checkpoint{Ordinal: d.State.Ordinal, state: d.State.Append(nil), stream: *d}
	c.stream.State = &effect.State{Ordinal: c.Ordinal}
	if s != nil {
		defer s.Release()
		if !feature.CheckpointContent.In(r.Setup.Rules.Number) {
			c.stream.Content = delivery.Unlabelled
		}
		b := bytes.NewBuffer([]byte{})
		if _, err := s.WriteTo(b); err != nil {
			r.env.Fail("the application of %s cannot write its snapshot: %v", r.ID, err)
		}
		c.snapshot = b.Bytes()
	}
	head := binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(nil, d.Delivered), d.Records)
	head = append(head, byte(c.stream.Content))
	c.Digest = sha256.Sum256(slices.Concat(head, d.Digest[:], c.state, c.snapshot))
	if r.keeper.Reach(c.Ordinal) {
		r.later(Task{Kind: kernel.Checkpointed}, func() { r.finish(c) })
	}
}

// finish ends the writing of a checkpoint.
func (r *Driver) finish(c *Checkpoint) {
	if len(*r.store) > 0 && c.Ordinal != r.keeper.Wanted() &&
		c.Ordinal < (*r.store)[len(*r.store)-1].Ordinal { // the task of a later one has ended first
		return
	}
	r.keeper.EndWrite(c.Ordinal)
	superseded := r.keeper.Superseded(c.Ordinal) || r.App.Applier.Installing() > c.Ordinal ||
		r.App.Applier.Trust().Wrong(c.Ordinal)
	if superseded || !r.env.Completes(c) || r.App.History != nil && r.App.History.Sync() != nil {
		r.env.Step(func(now clock.Instant) { r.Host.CheckpointFailed(now, c.Ordinal) })
		return
	}
	r.retain(snapshot.Surplus)
	r.store.put(c)
	r.env.Step(func(now clock.Instant) { r.Host.CheckpointWritten(now, c.Ordinal, c.Digest) })
}

// fetch ends one attempt to get a checkpoint from a peer, or the next of its blocks. A transfer that has begun keeps
// its checkpoint, although a newer one is planned.
func (r *Driver) fetch() {
	if r.fetching = false; r.Lacks == nil {
		return
	}
	if r.long.incoming == nil {
		r.long.incoming, r.long.missing = r.store.Match(r.Lacks.Ordinal, r.Lacks.Digest), 0
	}
	if r.long.incoming == nil {
		r.long.incoming, r.fetching = r.env.Source(r.Lacks)
		r.long.missing = r.App.Blocks
	} else if r.long.missing > 0 && r.App.Applier.Plan().Transfer.Hold == transfer.NotHeld {
		r.long.missing--
	}
	c := r.long.incoming
	r.fetching = r.fetching || c != nil && r.long.missing > 0
	if r.fetching {
		r.later(Task{Kind: kernel.Fetched, retry: true}, r.fetch)
	} else if r.Lacks, r.long.incoming = nil, nil; c != nil {
		r.fetched(c)
	}
}

// Install gives the core its first state.
func (r *Driver) Install(c *Checkpoint) {
	r.keeper.Join(c.target())
	r.reportStable()
	r.fetched(c)
}

func (c *Checkpoint) target() transfer.Target {
	return transfer.Target{Ordinal: c.Ordinal, Digest: c.Digest}
}

// fetched stores a checkpoint and passes it to its consumers.
func (r *Driver) fetched(c *Checkpoint) {
	state, err := r.parse(c)
	if err != nil {
		r.env.Fail("%s cannot read the state of ordinal %d: %v", r.ID, c.Ordinal, err)
		return
	}
	r.store.put(c)
	if r.spools(c) && c.Ordinal < r.Settings.Began { // neither the core nor the stream can use it
		return
	}
	r.long.arrived = c.target()
	r.App.Applier.Fetched(r.read(c))
	r.wakeAwaitingApp()
	if r.keeper.Fetched(c.target()) {
		if r.long.joins != nil && !r.keeper.Joined() {
			r.long.joins(c)
		}
		r.env.Step(func(now clock.Instant) { r.Host.Fetched(now, state, c.Digest) })
	}
}

// parse reads the core's state from a checkpoint. After a forced reconfiguration the first one is of the epoch before.
func (r *Driver) parse(c *Checkpoint) (*effect.State, error) {
	d := r.Setup.Forced
	if d == nil || d.Change.Survivors.Digest != [32]byte(c.Digest) {
		return effect.ParseState(c.state, r.Setup.Group.N())
	}
	state, err := effect.ParseState(c.state, 0)
	if err != nil {
		return nil, err
	}
	return host.CarrySurvivors(state, d)
}

// After implements delivery.Checkpoints.
func (r *Driver) After(ordinal uint64) (*delivery.Checkpoint, error) {
	c := r.store.Find(ordinal)
	if c == nil {
		return nil, fmt.Errorf("the checkpoint of ordinal %d is not on the disk", ordinal)
	}
	after := r.read(c)
	if h := r.App.History; h != nil && h.Covers(ordinal) {
		after.Due.Content, after.Refill = delivery.History, true
		after.Open = func() (io.ReadCloser, error) {
			return io.NopCloser(h.Through(ordinal, r.Setup.Cluster.ApplicationVersion, c.stream.Digest)), nil
		}
	} else {
		r.App.jumped = true
	}
	return after, nil
}

// read leases a checkpoint for the application. It must still be stored when that opens it.
func (r *Driver) read(c *Checkpoint) *delivery.Checkpoint {
	leased := &delivery.Checkpoint{Target: c.target(), Due: new(c.stream), Lease: lease{r.App.leases, c.Ordinal}}
	leased.Lease.Retain()
	if c.snapshot != nil {
		leased.Open = func() (io.ReadCloser, error) {
			if !r.store.Has(c.Ordinal) {
				r.env.Fail("%s has removed the checkpoint of ordinal %d before its application has read it", r.ID, c.Ordinal)
			}
			return io.NopCloser(bytes.NewReader(c.snapshot)), nil
		}
	}
	return leased
}

// usable implements host.Log.Usable.
func (r *Driver) usable(ordinal uint64) bool {
	return r.store.Has(ordinal) && (r.App.History == nil || r.App.History.Covers(ordinal))
}

// Miss implements delivery.Checkpoints.
func (r *Driver) Miss(d *delivery.Due) {
	if r.keeper.EndWrite(d.State.Ordinal) {
		r.reportMissed(d.State.Ordinal)
	}
}

func (r *Driver) reportMissed(ordinal uint64) {
	r.later(Task{Kind: kernel.Checkpointed}, func() {
		r.env.Step(func(now clock.Instant) { r.Host.CheckpointFailed(now, ordinal) })
	})
}

// Sketch implements delivery.Checkpoints. The driver never asks for a sketch.
func (r *Driver) Sketch(*delivery.Due, app.Snapshot) {
	r.env.Fail("%s writes its state in advance of a checkpoint without being asked to", r.ID)
}

// Replanned implements delivery.Checkpoints. The next step of the replica fetches what is planned.
func (r *Driver) Replanned() {}
