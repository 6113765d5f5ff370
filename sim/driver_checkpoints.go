package sim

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
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/transfer"
)

// stored is a checkpoint: the state of the core, the stream and the application after an ordinal.
type stored struct {
	ordinal  uint64
	digest   wire.Digest
	state    []byte       // effect.State
	stream   delivery.Due // its State has only the ordinal
	snapshot []byte       // of the application; nil if it has none
}

// checkpointStore is the checkpoints on a machine's disk, by ascending ordinal.
type checkpointStore []*stored

// find returns the checkpoint of an ordinal, or nil.
func (s *checkpointStore) find(ordinal uint64) *stored {
	for _, c := range *s {
		if c.ordinal == ordinal {
			return c
		}
	}
	return nil
}

func (s *checkpointStore) has(ordinal uint64) bool { return s.find(ordinal) != nil }

// match returns the checkpoint with an ordinal and a digest, or nil.
func (s *checkpointStore) match(ordinal uint64, digest wire.Digest) *stored {
	if c := s.find(ordinal); c != nil && c.digest == digest {
		return c
	}
	return nil
}

// put adds a checkpoint, in place of any other of its ordinal.
func (s *checkpointStore) put(c *stored) {
	s.remove(func(old *stored) bool { return old.ordinal == c.ordinal })
	*s = append(*s, c)
	slices.SortFunc(*s, func(a, b *stored) int { return cmp.Compare(a.ordinal, b.ordinal) })
}

func (s *checkpointStore) remove(which func(*stored) bool) { *s = slices.DeleteFunc(*s, which) }

// transfers is a replica's checkpoints: stored, being written, and being fetched.
type transfers struct {
	store *checkpointStore
	// retain is how many checkpoints the store keeps, unless more are needed. With 0 it keeps the stable one and all
	// later ones.
	retain int
	making []*stored
	stable uint64         // ordinal of the newest stable checkpoint
	lacks  *effect.Stable // the one that is being fetched; nil if none is
}

// Make implements delivery.Checkpoints.
func (r *driver) Make(d *delivery.Due, s app.Snapshot) {
	c := &stored{ordinal: d.State.Ordinal, state: d.State.Append(nil), stream: *d}
	c.stream.State = &effect.State{Ordinal: c.ordinal}
	if s != nil {
		defer s.Release()
		if r.setup.rules.Number < delivery.ContentRules {
			c.stream.Content = delivery.Unlabelled
		}
		b := bytes.NewBuffer([]byte{})
		if _, err := s.WriteTo(b); err != nil {
			r.env.fail("the application of %s cannot write its snapshot: %v", r.id, err)
		}
		c.snapshot = b.Bytes()
	}
	head := binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(nil, d.Delivered), d.Records)
	head = append(head, byte(c.stream.Content))
	c.digest = sha256.Sum256(slices.Concat(head, d.Digest[:], c.state, c.snapshot))
	r.making = append(r.making, c)
	r.later(task{kind: checkpointed}, func() { r.finish(c.ordinal) })
}

// finish ends the writing of a checkpoint, unless that was abandoned.
func (r *driver) finish(ordinal uint64) {
	i := slices.IndexFunc(r.making, func(c *stored) bool { return c.ordinal == ordinal })
	if i < 0 {
		return
	}
	c := r.making[i]
	if r.making = slices.Delete(r.making, i, i+1); !r.env.completes(c) {
		r.env.step(func(now clock.Instant) { r.host.CheckpointFailed(now, ordinal) })
		return
	}
	r.keep(c)
	r.env.step(func(now clock.Instant) { r.host.CheckpointWritten(now, ordinal, c.digest) })
}

// abandon cancels the writing of a checkpoint. The host allows that, but does not require it.
func (r *driver) abandon(ordinal uint64) {
	r.making = slices.DeleteFunc(r.making, func(c *stored) bool { return c.ordinal == ordinal })
}

// keep stores a checkpoint, and removes the oldest of those beyond retain.
func (r *driver) keep(c *stored) {
	if r.store.put(c); r.retain == 0 {
		return
	}
	needed, extra := append(r.host.Needed(), r.stable), len(*r.store)-r.retain
	if c.ordinal > r.app.records.Position().Ordinal { // the replica is about to install it
		needed = append(needed, c.ordinal)
	}
	r.store.remove(func(old *stored) bool {
		if extra <= 0 || slices.Contains(needed, old.ordinal) {
			return false
		}
		extra--
		return true
	})
}

// settle notes a stable checkpoint, if there is one, and removes older ones that a restart does not need.
func (r *driver) settle(s *effect.Stable) {
	if s == nil {
		return
	}
	if r.stable = s.Ordinal; r.retain == 0 {
		needed := r.host.Needed()
		r.store.remove(func(c *stored) bool { return c.ordinal < s.Ordinal && !slices.Contains(needed, c.ordinal) })
	}
}

// lack begins to fetch the checkpoint that the core needs, if it needs one.
func (r *driver) lack(s *effect.Stable) {
	if s == nil {
		return
	}
	if r.lacks == nil {
		r.later(task{kind: fetched}, r.fetch)
	}
	r.lacks = s
}

// fetch ends one attempt to get that checkpoint from a peer.
func (r *driver) fetch() {
	c, retry := r.env.source(r.lacks)
	if retry {
		r.later(task{kind: fetched, retry: true}, r.fetch)
		return
	}
	if r.lacks = nil; c != nil {
		r.install(c)
	}
}

// install stores a checkpoint and gives its state to the host.
func (r *driver) install(c *stored) {
	state, err := r.parse(c)
	if err != nil {
		r.env.fail("%s cannot read the state of ordinal %d: %v", r.id, c.ordinal, err)
		return
	}
	r.keep(c)
	r.env.step(func(now clock.Instant) { r.host.Fetched(now, state, c.digest) })
}

// parse reads the core's state from a checkpoint. After a forced reconfiguration the first one is of the epoch before.
func (r *driver) parse(c *stored) (*effect.State, error) {
	d := r.setup.forced
	if d == nil || d.Change.Survivors.Digest != [32]byte(c.digest) {
		return effect.ParseState(c.state, r.setup.group.N())
	}
	state, err := effect.ParseState(c.state, 0)
	if err != nil {
		return nil, err
	}
	return host.CarrySurvivors(state, d)
}

// After implements delivery.Checkpoints.
func (r *driver) After(ordinal uint64) (*delivery.Checkpoint, error) {
	c := r.store.find(ordinal)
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
func (r *driver) Miss(d *delivery.Due) {
	r.later(task{kind: checkpointed}, func() {
		r.env.step(func(now clock.Instant) { r.host.CheckpointFailed(now, d.State.Ordinal) })
	})
}

// Sketch implements delivery.Checkpoints. The driver never asks for a sketch.
func (r *driver) Sketch(*delivery.Due, app.Snapshot) {
	r.env.fail("%s writes its state ahead of a checkpoint without a request", r.id)
}

// Await implements delivery.Checkpoints. A simulated application never lags by as much as its queue holds, so it never
// waits for a checkpoint of its own.
func (r *driver) Await(is bool) <-chan struct{} {
	if is && !r.byzantine {
		r.env.fail("the application of %s has lost its place in the stream", r.id)
	}
	return nil
}

// Awaited implements delivery.Checkpoints.
func (*driver) Awaited() (transfer.Target, *delivery.Checkpoint) { return transfer.Target{}, nil }

// Fetch implements delivery.Checkpoints.
func (*driver) Fetch(transfer.Target) {}

// Lend implements delivery.Checkpoints.
func (*driver) Lend(*delivery.Checkpoint) {}
