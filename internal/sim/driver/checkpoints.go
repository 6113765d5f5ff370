package driver

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/kernel"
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

// transfers is a replica's checkpoints: stored, being written, and being fetched.
type transfers struct {
	store *CheckpointStore
	// Retain is how many checkpoints the store keeps, unless more are needed. With 0 it keeps the stable one and all
	// later ones.
	Retain int
	making []*Checkpoint
	stable uint64         // ordinal of the newest stable checkpoint
	Lacks  *effect.Stable // the one that is being fetched; nil if none is
}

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
	r.making = append(r.making, c)
	r.later(Task{Kind: kernel.Checkpointed}, func() { r.finish(c.Ordinal) })
}

// finish ends the writing of a checkpoint, unless that was abandoned.
func (r *Driver) finish(ordinal uint64) {
	i := slices.IndexFunc(r.making, func(c *Checkpoint) bool { return c.Ordinal == ordinal })
	if i < 0 {
		return
	}
	c := r.making[i]
	if r.making = slices.Delete(r.making, i, i+1); !r.env.Completes(c) {
		r.env.Step(func(now clock.Instant) { r.Host.CheckpointFailed(now, ordinal) })
		return
	}
	r.keep(c)
	r.env.Step(func(now clock.Instant) { r.Host.CheckpointWritten(now, ordinal, c.Digest) })
}

// Abandon cancels the writing of a checkpoint. The host allows that, but does not require it.
func (r *Driver) Abandon(ordinal uint64) {
	r.making = slices.DeleteFunc(r.making, func(c *Checkpoint) bool { return c.Ordinal == ordinal })
}

// keep stores a checkpoint, and removes the oldest of those beyond retain.
func (r *Driver) keep(c *Checkpoint) {
	if r.store.put(c); r.Retain == 0 {
		return
	}
	needed, extra := append(r.Host.Needed(), r.stable), len(*r.store)-r.Retain
	if c.Ordinal > r.App.Records.Position().Ordinal { // the replica is about to install it
		needed = append(needed, c.Ordinal)
	}
	r.store.Remove(func(old *Checkpoint) bool {
		if extra <= 0 || slices.Contains(needed, old.Ordinal) {
			return false
		}
		extra--
		return true
	})
}

// settle notes a stable checkpoint, if there is one, and removes older ones that a restart does not need.
func (r *Driver) settle(s *effect.Stable) {
	if s == nil {
		return
	}
	if r.stable = s.Ordinal; r.Retain == 0 {
		needed := r.Host.Needed()
		r.store.Remove(func(c *Checkpoint) bool { return c.Ordinal < s.Ordinal && !slices.Contains(needed, c.Ordinal) })
	}
}

// lack begins to fetch the checkpoint that the core needs, if it needs one.
func (r *Driver) lack(s *effect.Stable) {
	if s == nil {
		return
	}
	if r.Lacks == nil {
		r.later(Task{Kind: kernel.Fetched}, r.fetch)
	}
	r.Lacks = s
}

// fetch ends one attempt to get that checkpoint from a peer.
func (r *Driver) fetch() {
	c, retry := r.env.Source(r.Lacks)
	if retry {
		r.later(Task{Kind: kernel.Fetched, retry: true}, r.fetch)
		return
	}
	if r.Lacks = nil; c != nil {
		r.Install(c)
	}
}

// Install stores a checkpoint and gives its state to the host.
func (r *Driver) Install(c *Checkpoint) {
	state, err := r.parse(c)
	if err != nil {
		r.env.Fail("%s cannot read the state of ordinal %d: %v", r.ID, c.Ordinal, err)
		return
	}
	r.keep(c)
	r.env.Step(func(now clock.Instant) { r.Host.Fetched(now, state, c.Digest) })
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
	stream := c.stream
	after := &delivery.Checkpoint{Due: &stream}
	if c.snapshot != nil {
		after.Open = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(c.snapshot)), nil }
	}
	return after, nil
}

// Miss implements delivery.Checkpoints.
func (r *Driver) Miss(d *delivery.Due) {
	r.later(Task{Kind: kernel.Checkpointed}, func() {
		r.env.Step(func(now clock.Instant) { r.Host.CheckpointFailed(now, d.State.Ordinal) })
	})
}

// Sketch implements delivery.Checkpoints. The driver never asks for a sketch.
func (r *Driver) Sketch(*delivery.Due, app.Snapshot) {
	r.env.Fail("%s writes its state in advance of a checkpoint without being asked to", r.ID)
}

// Await implements delivery.Checkpoints. A simulated application never lags by as much as its queue holds, so it never
// waits for a checkpoint of its own.
func (r *Driver) Await(is bool) <-chan struct{} {
	if is && !r.byzantine {
		r.env.Fail("the application of %s has lost its position in the stream", r.ID)
	}
	return nil
}

// Awaited implements delivery.Checkpoints.
func (*Driver) Awaited() (transfer.Target, *delivery.Checkpoint) { return transfer.Target{}, nil }

// Fetch implements delivery.Checkpoints.
func (*Driver) Fetch(transfer.Target) {}

// Lend implements delivery.Checkpoints.
func (*Driver) Lend(*delivery.Checkpoint) {}
