package reader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/internal/state/transfer"
)

// ErrDiverged says that the application's state differs from a checkpoint that f+1 replicas attest to.
var ErrDiverged = errors.New("the follower's state differs from the cluster's")

const (
	// mostSnapshots is how many hashed snapshots wait for their checkpoints, plus f.
	mostSnapshots = 4
	// snapshotTime is how long a snapshot may take to be hashed and compared.
	snapshotTime = 15 * time.Minute
	// outlineTime is how long a comparison waits for the hashes of a checkpoint.
	outlineTime = 30 * time.Second
	// mostMissed is after how many stable checkpoints in a row without a snapshot of theirs the follower warns.
	mostMissed = 16
)

// comparison is a snapshot whose checkpoint is stable.
type comparison struct {
	*hashed
	with  follower.Checkpoint
	epoch *epoch
	skip  context.CancelFunc // ends it unless it has the checkpoint's hashes already
	done  chan struct{}
}

// comparer is the part of a Follower that only the goroutine of run uses.
type comparer struct {
	held    []*hashed   // by ascending ordinal
	most    int         // of these
	running *comparison // nil if there is none
	waiting *comparison // for running to end; nil if there is none
	latest  *hashed     // the only snapshot that may still be unreleased; nil if there is none
	waited  time.Time   // see awaitWriter
	// Of the last batch. The epoch is 0 while the application has executed nothing since a checkpoint.
	lastEpoch   uint32
	lastVersion int
	warned      bool
	missed      int // stable checkpoints in a row for which no snapshot was held; negative if the application gives none
}

// dropIf forgets the hashed snapshots whose index is unwanted.
func (c *comparer) dropIf(unwanted func(i int) bool) {
	var kept []*hashed
	for i, h := range c.held {
		if unwanted(i) {
			h.end()
		} else {
			kept = append(kept, h)
		}
	}
	c.held = kept
}

// stable queues the comparison with a checkpoint that the application has reached, in place of any that waits.
func (f *Follower) stable(named follower.Checkpoint, e *epoch) {
	c := &f.comparer
	if f.dir.journal != nil {
		f.dir.journal.trim(named.Ordinal)
	}
	if named.Snapshot && named.Ordinal == f.Applied() {
		f.capture(named.Ordinal)
	}
	i := slices.IndexFunc(c.held, func(h *hashed) bool { return h.ordinal == named.Ordinal })
	if i >= 0 && named.Snapshot {
		if c.waiting != nil {
			c.waiting.end()
		}
		if c.running != nil {
			c.running.skip() // replicas remove the older checkpoint
		}
		c.waiting, c.missed = &comparison{hashed: c.held[i], with: named, epoch: e}, 0
		c.held = slices.Delete(c.held, i, i+1)
	} else if named.Snapshot && c.missed >= 0 {
		if c.missed++; c.missed == mostMissed {
			f.o.Log.Warn("the follower's state was not compared with the last checkpoints, because it could not tell "+
				"their ordinals in advance or was still hashing; make snapshots faster",
				"checkpoints", mostMissed)
		}
	}
	c.dropIf(func(i int) bool { return c.held[i].ordinal <= named.Ordinal })
}

// tend forgets expired snapshots, and starts the waiting comparison if none is running.
func (f *Follower) tend() {
	c := &f.comparer
	if len(c.held) > 0 && c.held[0].life.Err() != nil {
		c.dropIf(func(i int) bool { return c.held[i].life.Err() != nil })
	}
	if c.running != nil {
		select {
		case <-c.running.done:
		default:
			return
		}
	}
	if c.running, c.waiting = c.waiting, nil; c.running == nil {
		return
	}
	next := c.running
	asking, skip := context.WithTimeout(next.life, outlineTime)
	next.skip, next.done = skip, make(chan struct{})
	go func() {
		defer signal(f.news)
		defer close(next.done)
		defer next.end()
		defer context.AfterFunc(next.epoch.life, skip)()
		defer skip()
		target := transfer.Target{Ordinal: next.ordinal, Digest: next.with.Digest}
		if o, ok := next.epoch.agent.Outline(asking, target); ok {
			f.compare(next.hashed, &o)
		}
	}()
}

// abandon ends all comparisons and releases all snapshots, before the application's state is replaced.
func (c *comparer) abandon() {
	c.dropIf(func(int) bool { return true })
	if c.waiting != nil {
		c.waiting.end()
	}
	if c.running != nil {
		c.running.end()
		<-c.running.done
	}
	if c.latest != nil {
		<-c.latest.written
	}
	c.running, c.waiting = nil, nil
}

const otherForm = "an application that keeps another form of the state must return app.ErrNoSnapshot from Snapshot"

// compare ends the follower if a snapshot differs from the application's part of a checkpoint. Otherwise its saved
// copy replaces the older ones.
func (f *Follower) compare(h *hashed, theirs *transfer.Outline) {
	<-h.written
	if h.err != nil || h.life.Err() != nil || theirs.Manifest.BlockSize != merkle.Size {
		return
	}
	if !slices.Equal(h.leaves, theirs.Leaves[theirs.Manifest.HeadBlocks():]) {
		f.end(fmt.Errorf("%w: the checkpoint of ordinal %d, which f+1 replicas attest to, has another state; run the "+
			"same application build as the replicas and check this machine's disk and memory, then restart to load the "+
			"cluster's state; %s", ErrDiverged, h.ordinal, otherForm))
		return
	}
	if err := f.dir.store.Keep(h.ordinal); err != nil {
		f.o.Log.Warn("cannot remove an old checkpoint", "error", err)
	}
	f.verified.Store(h.ordinal)
	f.endComparisonWait()
}

// AwaitComparison waits until the comparisons with checkpoints that are due have ended, or one has succeeded.
func (f *Follower) AwaitComparison(ctx context.Context) error {
	f.mu.Lock()
	if f.settled == nil {
		f.settled = make(chan struct{})
	}
	settled := f.settled
	f.mu.Unlock()
	signal(f.news)
	select {
	case <-settled:
	case <-f.Done():
	case <-ctx.Done():
		return ctx.Err()
	}
	return f.Err()
}

func (f *Follower) endComparisonWait() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.settled != nil {
		close(f.settled)
		f.settled = nil
	}
}

// Verified is the ordinal of the last checkpoint that the application's state was found equal to; 0 if there is none.
func (f *Follower) Verified() uint64 { return f.verified.Load() }
