package node

import (
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
)

// The checkpoints that a replica, or its application, goes on after: those of others, and its own.

// lacks fetches a checkpoint. Only the loop calls it.
func (c *checkpoints) lacks(s effect.Stable) {
	c.log.Warn("this replica needs ordinals that its peers no longer hold; fetching a checkpoint", "ordinal", s.Ordinal,
		"digest", s.Digest.String())
	c.fetching.Store(max(c.fetching.Load(), s.Ordinal))
	go c.agent.Fetch(transfer.Target{Ordinal: s.Ordinal, Digest: s.Digest}) // the agent may be reading a disk just now
}

// Await notes whether the application awaits the state of a checkpoint.
func (c *checkpoints) Await(is bool) (news <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.awaits, c.here = is, nil
	return c.news
}

// Fetch gets a checkpoint for the application.
func (c *checkpoints) Fetch(t transfer.Target) { c.agent.Fetch(t) }

// Awaited is the newest stable checkpoint, and the newest that has come for the application, nil if none has.
func (c *checkpoints) Awaited() (newest transfer.Target, here *delivery.Checkpoint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.newest, c.here
}

// Lend keeps a checkpoint for the application until that has read it.
func (c *checkpoints) Lend(l *delivery.Checkpoint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.Open != nil {
		c.jumps[l.Due.State.Ordinal] = l
	}
}

// fetched gives the core the state of a checkpoint that was fetched, or the application, or both: whoever lacks it.
func (c *checkpoints) fetched(t transfer.Target, from *snapshot.Checkpoint) {
	c.noteRoom(nil)
	l, err := c.read(from)
	if err == nil && l.Due.State.Ordinal != t.Ordinal {
		err = errHead
	}
	if err != nil { // Q replicas have signed it, so a correct one wrote it
		c.log.Error("cannot read a fetched checkpoint; check that all replicas run the same version",
			"ordinal", t.Ordinal, "why", err)
		return
	}
	c.log.Info("checkpoint fetched", "ordinal", t.Ordinal, "bytes", from.Manifest().TotalBytes)
	lacking := c.fetching.Load() != 0
	c.mu.Lock()
	if lacking {
		c.jumps[t.Ordinal] = l
	}
	if c.awaits {
		c.here = l
	}
	c.mu.Unlock()
	wake(c.news)
	if lacking {
		m := from.Manifest()
		digest := m.Digest()
		c.events.put(1, func(now clock.Instant) { c.host.Fetched(now, l.Due.State, digest) })
	}
}

// failed says why a checkpoint could not be fetched. The core says again that it is lacking, when there is a newer one
// or after a while.
func (c *checkpoints) failed(t transfer.Target, err error) {
	c.noteRoom(err)
	c.log.Error("cannot fetch a checkpoint; retrying", "ordinal", t.Ordinal, "why", err)
}

// read reads the head of a checkpoint of the store.
func (c *checkpoints) read(from *snapshot.Checkpoint) (*delivery.Checkpoint, error) {
	head, err := from.Head()
	if err != nil {
		return nil, err
	}
	d, snapshot, err := c.parse(from.Digest(), head)
	if err != nil {
		return nil, err
	}
	l := &delivery.Checkpoint{Due: d}
	if snapshot {
		l.Open = func() (io.ReadCloser, error) { return c.open(d.State.Ordinal, from), nil }
	}
	return l, nil
}

// restoring is a snapshot that the application reads; it stays in the store meanwhile.
type restoring struct {
	*snapshot.Stream
	done func()
}

// Close implements io.Closer.
func (r *restoring) Close() error {
	r.done()
	return nil
}

func (c *checkpoints) open(ordinal uint64, from *snapshot.Checkpoint) io.ReadCloser {
	c.mu.Lock()
	c.held[ordinal]++
	c.mu.Unlock()
	return &restoring{from.Application(), sync.OnceFunc(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.held[ordinal]--; c.held[ordinal] == 0 {
			delete(c.held, ordinal)
		}
		delete(c.jumps, ordinal)
	})}
}

// errNoCheckpoint says that a replica that starts again needs a checkpoint that is not in its folder.
var errNoCheckpoint = errors.New("a checkpoint that the write-ahead log depends on is missing from the directory \"" +
	CheckpointFolder + "\"")

// After is the checkpoint of an ordinal that the core has jumped to, as the stream does next.
func (c *checkpoints) After(ordinal uint64) (*delivery.Checkpoint, error) {
	l, err := c.at(ordinal)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.Restored = ordinal
	if l.Open == nil {
		delete(c.jumps, ordinal)
	}
	return l, nil
}

func (c *checkpoints) at(ordinal uint64) (*delivery.Checkpoint, error) {
	c.mu.Lock()
	l := c.jumps[ordinal]
	for other := range c.jumps {
		if other < ordinal {
			delete(c.jumps, other) // the core had gone past them
		}
	}
	c.mu.Unlock()
	if l != nil {
		return l, nil
	}
	from, err := c.store.Get(ordinal)
	if err != nil && c.regain != nil {
		from, err = c.regain(ordinal)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: ordinal %d: %w", errNoCheckpoint, ordinal, err)
	}
	l, err = c.read(from)
	if err == nil && l.Open != nil {
		l.Wrong = c.trust.Wrong(ordinal)
	}
	return l, err
}
