package reader

import (
	"context"
	"errors"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/proto/wire"
)

// A follower has one snapshot at a time. A goroutine of its own writes and releases it at once, and depends neither on
// delivery nor on the replicas. So the application may wait for Release, and reuse the snapshot's memory after it.

// If a snapshot is due while the previous one is being written, delivery waits until that one is writerPatience old,
// but on average for no more than one part in writerShare of the time. Otherwise the new snapshot is skipped.
const (
	writerPatience = time.Second
	writerShare    = 16
)

// hashed is what the follower keeps of the application's snapshot after an ordinal.
type hashed struct {
	ordinal uint64
	taken   time.Time
	life    context.Context
	end     context.CancelFunc

	written chan struct{} // closed when the snapshot is released, and the fields below are set
	leaves  []wire.Digest
	saved   wire.Digest // of its copy in the data directory
	err     error
}

// capture hashes the state that the application has now, after an ordinal.
func (f *Follower) capture(ordinal uint64) {
	c := &f.comparer
	if f.dir == nil || c.lastEpoch == 0 || ordinal == f.verified.Load() ||
		len(c.held) > 0 && c.held[len(c.held)-1].ordinal == ordinal || !c.awaitWriter() {
		return
	}
	c.dropIf(func(i int) bool { return i <= len(c.held)-c.most })
	if h := f.snapshot(ordinal, c.lastVersion, !f.dir.temporary); h != nil {
		c.held = append(c.held, h)
	}
}

// awaitWriter reports whether the previous snapshot has been released, after a limited wait. Time before c.waited has
// paid for earlier waits.
func (c *comparer) awaitWriter() bool {
	if c.latest == nil {
		return true
	}
	select {
	case <-c.latest.written:
		return true
	default:
	}
	begun := time.Now()
	credit := min(begun.Sub(c.waited)/writerShare, writerPatience)
	defer func() { c.waited = begun.Add(writerShare * (time.Since(begun) - credit)) }()
	select {
	case <-c.latest.written:
		return true
	case <-time.After(min(credit, writerPatience-begun.Sub(c.latest.taken))):
		return false
	}
}

// snapshot starts to hash a snapshot, and perhaps to save it. The previous one has been released. It returns nil if the
// application gives none: a follower does not need snapshots to run.
func (f *Follower) snapshot(ordinal uint64, version int, save bool) *hashed {
	life, end := context.WithTimeout(f.life, snapshotTime)
	taken, err := f.adapter.Snapshot(version, f.life.Done()) // until then, even a canceled WriteTo is awaited
	if err != nil {
		if end(); !errors.Is(err, app.ErrNoSnapshot) && !f.warned {
			f.warned = true
			f.o.Log.Warn("cannot compare the follower's state with checkpoints: the application gives no snapshot",
				"ordinal", ordinal, "error", err)
		}
		f.missed = -1
		return nil
	}
	h := &hashed{ordinal: ordinal, taken: time.Now(), life: life, end: end, written: make(chan struct{})}
	go f.write(h, taken, f.latest, save)
	f.latest = h
	return h
}

// write hashes and releases a snapshot. Its copy replaces that of the previous one, unless that was found equal.
func (f *Follower) write(h *hashed, taken app.Snapshot, previous *hashed, save bool) {
	defer close(h.written)
	to := newHasher(h.life)
	defer to.discard(nil)
	if save {
		if previous != nil {
			_ = f.dir.store.Retire(previous.saved) // the next start removes a file that is left
		}
		to.saveTo(f.dir.store, h.ordinal)
	}
	_, h.err = taken.WriteTo(to)
	_ = delivery.Guarded(func() error { taken.Release(); return nil }) // a follower runs without snapshots, too
	if h.err == nil {
		h.leaves, h.err = to.leaves()
	}
	if h.err != nil {
		if f.Err() == nil && !errors.Is(h.life.Err(), context.Canceled) {
			f.o.Log.Warn("cannot compare the follower's state with a checkpoint", "ordinal", h.ordinal, "error", h.err)
		}
		return
	}
	var err error
	if h.saved, err = to.commit(); err != nil {
		f.o.Log.Warn("cannot save a checkpoint; the follower continues, and fetches more at its next start",
			"ordinal", h.ordinal, "error", err)
	}
}
