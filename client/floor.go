package client

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/primebft/prime/internal/conf/succession"
)

// The client detects a rollback of all replicas with a floor: the highest ordinal of a result or answer that it has
// accepted. A barrier is never below an ordinal that a correct replica had executed when the read began, so a barrier
// below the floor proves a rollback, or more than f faults (docs/spec/client-protocol.md#rollbacks).

// floor is guarded by Client.mu. A read copies it before it sends anything.
type floor struct {
	epoch   uint32 // the client's; results of any other epoch do not count
	ordinal uint64
	earlier earlierFloor
	found   *succession.Found // the client's epoch; nil if it is the one that Dial was given
	err     error             // matches ErrGivenUp; nil unless a rollback is proven
	raised  chan struct{}     // closed when ordinal rises; nil unless a read waits for that
}

// earlierFloor is the floor of an earlier epoch. It applies only if all epochs since have kept the history. Finding
// that out can take requests to a quorum, so the client does it only when the answer matters.
type earlierFloor struct {
	ordinal uint64            // 0 if there is none
	search  succession.Search // from that epoch
	partial bool              // the search's anchor lacks part of the configuration, so its digest is not the epoch's
	wanted  bool              // a read or the error waits for judgeEarlierFloor
}

// raise records an accepted result or answer.
func (f *floor) raise(epoch uint32, ordinal uint64) {
	if epoch != f.epoch || ordinal <= f.ordinal {
		return
	}
	f.ordinal = ordinal
	if f.raised != nil {
		close(f.raised)
		f.raised = nil
	}
}

// enter moves to an epoch that a search from the configuration before has found.
func (f *floor) enter(before *Config, found *succession.Found) {
	if f.ordinal > 0 && f.ordinal >= f.earlier.ordinal {
		partial := before.source == nil || f.found != nil && f.found.Partial
		f.earlier = earlierFloor{ordinal: f.ordinal, search: before.search(), partial: partial}
	}
	f.earlier.wanted = f.earlier.wanted || f.err != nil
	entered := *found // a later Complete changes found, but not the client's configuration
	f.epoch, f.ordinal, f.found = found.Cluster.Epoch, 0, &entered
}

// noteRunningEpoch ends the floor of a client without Config.Epoch in each new epoch, whose kind it cannot know. The
// caller holds c.mu.
func (c *Client) noteRunningEpoch() {
	if epoch := running(c.config(), c.links); c.config().Epoch == 0 && epoch != c.floor.epoch {
		c.floor = floor{epoch: epoch}
	}
}

// judgeEarlierFloor restores the floor of an earlier epoch, or ends it and the error after a forced, reset or unknown
// epoch. After an error, the judgement is still wanted. Only the goroutine that enters epochs calls it.
func (c *Client) judgeEarlierFloor(ctx context.Context) error {
	f := c.currentFloor()
	if !f.earlier.wanted {
		return nil
	}
	kept, since, err := f.earlier.search.Kept(ctx, f.found)
	if err != nil {
		return err
	}
	discards := func(p succession.Past) bool { return p.Kept() != math.MaxUint64 }
	applies := kept == math.MaxUint64 || f.earlier.partial && !slices.ContainsFunc(since, discards)
	c.mu.Lock()
	switch {
	case c.floor.earlier.ordinal == 0: // a read has proven a rollback within this epoch meanwhile
	case applies:
		c.floor.raise(f.epoch, f.earlier.ordinal)
	default:
		c.floor.err = nil
	}
	c.floor.earlier = earlierFloor{}
	c.mu.Unlock()
	return nil
}

func (c *Client) currentFloor() floor {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.floor
}

// watchFloor is currentFloor with a channel in raised.
func (c *Client) watchFloor() floor {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.floor.raised == nil {
		c.floor.raised = make(chan struct{})
	}
	return c.floor
}

// readFloor is a read's copy of the floor.
type readFloor struct{ ordinal, earlier uint64 }

// forRead returns the copy for a read of an epoch.
func (f *floor) forRead(epoch uint32) readFloor {
	if epoch != f.epoch {
		return readFloor{}
	}
	return readFloor{f.ordinal, f.earlier.ordinal}
}

// belowFloor ends a read whose barrier is below its copy of the floor.
type belowFloor struct{ barrier uint64 }

func (belowFloor) Error() string { return "the barrier is below the floor" }

// checkRollback acts on a barrier below a read's floor. The read must start again afterwards, and then gets any error.
func (c *Client) checkRollback(ctx context.Context, r *reading, barrier uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch f := &c.floor; {
	case f.epoch != r.epoch || f.err != nil:
	case barrier < r.floor.ordinal:
		c.failAfterRollback(barrier, r.floor.ordinal)
	case f.earlier.ordinal > 0:
		f.earlier.wanted = true
		signal(c.news)
		finished := c.following.finished
		c.mu.Unlock()
		defer c.mu.Lock()
		select {
		case <-finished:
		case <-ctx.Done():
		case <-c.life.Done():
		}
	}
}

// failAfterRollback fails all calls. The links stay up, so that the client can learn of an epoch that ends the error.
// The caller holds c.mu.
func (c *Client) failAfterRollback(barrier, accepted uint64) {
	err := fmt.Errorf("%w: it is at ordinal %d of epoch %d, but had reached %d; the replicas were restored from "+
		"copies, or more than f are faulty; tell an operator, and restart this client or proxy to accept the loss",
		ErrGivenUp, barrier, c.floor.epoch, accepted)
	c.floor.err, c.floor.earlier = err, earlierFloor{}
	c.config().Log.Error("failing all calls", "error", err)
	for c.queue.first != nil {
		p := c.queue.first
		c.end(p, Result{}, &OutcomeUnknownError{p.seq, err})
	}
	c.wake()
	c.readings.stir()
}

// Err returns an error that matches [ErrGivenUp] while all calls fail with it, and otherwise nil. Use it in a health
// check.
func (c *Client) Err() error { return c.currentFloor().err }
