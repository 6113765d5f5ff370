package reader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
)

// ErrDiverged says that the application's state differs from a checkpoint that f+1 replicas attest to.
var ErrDiverged = errors.New("the follower's state differs from the cluster's")

const (
	// mostSnapshots is how many snapshots wait for their checkpoints, plus one for each replica that may be faulty.
	mostSnapshots = 4
	// snapshotTime is how long a snapshot is held, including its comparison.
	snapshotTime = 15 * time.Minute
	// outlineTime is how long a comparison waits for the hashes of a checkpoint.
	outlineTime = 30 * time.Second
	// mostMissed is after how many stable checkpoints in a row without a snapshot of theirs the follower warns.
	mostMissed = 16
)

// held is a snapshot of the application after an ordinal.
type held struct {
	app.Snapshot
	ordinal uint64
	life    context.Context
	end     context.CancelFunc
}

func (h *held) release() {
	h.end()
	_ = delivery.Guarded(func() error { h.Release(); return nil }) // a follower runs without snapshots, too
}

// comparison is a snapshot whose checkpoint is stable.
type comparison struct {
	*held
	with  follower.Checkpoint
	local *transfer.Outline // of the checkpoint that the application has just restored; nil for any other
	epoch *epoch
	skip  context.CancelFunc // ends it unless it has the checkpoint's hashes already
	done  chan struct{}
}

// comparer is the part of a Follower that only the goroutine of run uses.
type comparer struct {
	held    []*held     // by ascending ordinal
	most    int         // of these
	running *comparison // nil if there is none
	waiting *comparison // for running to end; nil if there is none
	// Of the last batch. The epoch is 0 while the application has executed nothing since a checkpoint.
	lastEpoch   uint32
	lastVersion int
	warned      bool
	missed      int // stable checkpoints in a row for which no snapshot was held; negative if the application gives none
}

// capture holds a snapshot of the application as it is now, after an ordinal.
func (f *Follower) capture(ordinal uint64) {
	c := &f.comparer
	if f.dir == nil || c.lastEpoch == 0 || f.incomparable.Load() ||
		len(c.held) > 0 && c.held[len(c.held)-1].ordinal == ordinal {
		return
	}
	c.releaseIf(func(i int) bool { return i <= len(c.held)-c.most })
	if h := f.snapshot(ordinal, c.lastVersion); h != nil {
		c.held = append(c.held, h)
	}
}

// snapshot returns nil if the application gives none. A follower does not need snapshots to run.
func (f *Follower) snapshot(ordinal uint64, version int) *held {
	life, end := context.WithTimeout(f.life, snapshotTime)
	taken, err := f.driver.Snapshot(version, life.Done())
	if err == nil {
		return &held{taken, ordinal, life, end}
	}
	if end(); !errors.Is(err, app.ErrNoSnapshot) && !f.warned {
		f.warned = true
		f.o.Log.Warn("cannot compare the follower's state with checkpoints: the application gives no snapshot",
			"ordinal", ordinal, "error", err)
	}
	f.missed = -1
	return nil
}

// calibrate checks that the application writes the snapshot that it has just restored. One that does not keeps another
// form of the state, such as an index, and cannot be compared.
func (f *Follower) calibrate(e *epoch, restored *snapshot.Checkpoint) {
	o := &transfer.Outline{Manifest: restored.Manifest()}
	for i := range merkle.Chunks(o.Manifest.Count()) {
		leaves, _ := restored.Chunk(i)
		o.Leaves = append(o.Leaves, leaves...)
	}
	if h := f.snapshot(o.Manifest.Ordinal, e.cluster.ApplicationVersion); h != nil {
		f.comparer.waiting = &comparison{held: h, local: o, epoch: e}
	}
}

// releaseIf releases the held snapshots whose index is unwanted.
func (c *comparer) releaseIf(unwanted func(i int) bool) {
	var kept []*held
	for i, h := range c.held {
		if unwanted(i) {
			h.release()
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
	if i := slices.IndexFunc(c.held, func(h *held) bool { return h.ordinal == named.Ordinal }); i >= 0 && named.Snapshot {
		if c.waiting != nil {
			c.waiting.release()
		}
		if c.running != nil {
			c.running.skip() // replicas remove the older checkpoint
		}
		c.waiting, c.missed = &comparison{held: c.held[i], with: named, epoch: e}, 0
		c.held = slices.Delete(c.held, i, i+1)
	} else if named.Snapshot && c.missed >= 0 && !f.incomparable.Load() {
		if c.missed++; c.missed == mostMissed {
			f.o.Log.Warn("the follower's state was not compared with the last checkpoints, because it could not tell "+
				"their ordinals in advance; upgrade the replicas", "checkpoints", mostMissed)
		}
	}
	c.releaseIf(func(i int) bool { return c.held[i].ordinal <= named.Ordinal })
}

// tend releases expired snapshots, and starts the waiting comparison if none is running.
func (f *Follower) tend() {
	c := &f.comparer
	if len(c.held) > 0 && c.held[0].life.Err() != nil {
		c.releaseIf(func(i int) bool { return c.held[i].life.Err() != nil })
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
		defer next.release()
		defer context.AfterFunc(next.epoch.life, skip)()
		defer skip()
		target := transfer.Target{Ordinal: next.ordinal, Digest: next.with.Digest}
		if next.local != nil {
			f.compare(next.held, next.local, true)
		} else if o, ok := next.epoch.agent.Outline(asking, target); ok && !f.incomparable.Load() {
			f.compare(next.held, &o, false)
		}
	}()
}

// abandon ends all comparisons and releases all snapshots, before the application's state is replaced.
func (c *comparer) abandon() {
	c.releaseIf(func(int) bool { return true })
	if c.waiting != nil {
		c.waiting.release()
	}
	if c.running != nil {
		c.running.end()
		<-c.running.done
	}
	c.running, c.waiting = nil, nil
}

// compare ends the follower if a snapshot differs from the application's part of a checkpoint. Otherwise the snapshot
// becomes the copy from which the next start takes its blocks. restored says that it is a calibration.
func (f *Follower) compare(h *held, theirs *transfer.Outline, restored bool) {
	to := newHasher(h.life, int(theirs.Manifest.BlockSize))
	if !f.dir.temporary && !restored {
		to.saveTo(f.dir.store, h.ordinal)
		defer to.discard(nil)
	}
	var own []wire.Digest
	_, err := h.WriteTo(to)
	if err == nil {
		own, err = to.leaves()
	}
	if err != nil {
		if f.Err() == nil && !errors.Is(h.life.Err(), context.Canceled) {
			f.o.Log.Warn("cannot compare the follower's state with a checkpoint", "ordinal", h.ordinal, "error", err)
		}
		return
	}
	switch equal := slices.Equal(own, theirs.Leaves[theirs.Manifest.HeadBlocks():]); {
	case !equal && !f.o.Strict && (restored || own == nil && !f.comparable.Load()):
		f.incomparable.Store(true)
		f.suspect.Store(0)
		f.o.Log.Warn("not comparing the follower's state with checkpoints: the application does not write snapshots as "+
			"the replicas' application does", "ordinal", h.ordinal)
	case !equal && !f.o.Strict && !f.comparable.Load():
		// Either the state or the form of the snapshots differs. Barriers wait until a checkpoint is restored, and the
		// calibration after that tells which.
		f.suspect.Store(h.ordinal)
		f.restarted.Store(true)
	case !equal:
		f.end(diverged(h.ordinal))
	case restored && f.suspect.Load() != 0:
		f.end(diverged(f.suspect.Load()))
	case restored:
		f.comparable.Store(true)
	default:
		f.comparable.Store(true)
		if err := to.commit(); err != nil {
			f.o.Log.Warn("cannot save a checkpoint; the follower continues, and fetches more at its next start",
				"ordinal", h.ordinal, "error", err)
		}
		f.verified.Store(h.ordinal)
	}
}

func diverged(ordinal uint64) error {
	return fmt.Errorf("%w: the checkpoint of ordinal %d, which f+1 replicas attest to, has another state; run the same "+
		"application build as the replicas and check this machine's disk and memory, then restart to load the cluster's "+
		"state", ErrDiverged, ordinal)
}

// Verified is the ordinal of the last checkpoint that the application's state was found equal to; 0 if there is none.
func (f *Follower) Verified() uint64 { return f.verified.Load() }
