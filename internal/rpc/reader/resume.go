package reader

import (
	"errors"
	"fmt"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/state/snapshot"
)

// mostDamaged is how many checkpoints in a row may be unreadable before the follower stops.
const mostDamaged = 3

// resumption is the part of a Follower that continues from its own disk. Only the goroutine of run uses it.
type resumption struct {
	replaying bool         // the next records may be in the journal
	own       []app.Record // read from it, and not yet verified
	damaged   int          // unreadable checkpoints in a row
	probe     probe
}

// probe is the state of the one attempt to continue a database that is older than the newest checkpoint.
type probe int

const (
	probeUntried probe = iota
	probeAsking        // for the records after the database's position
	probeOver
)

// resumeStored continues at the position of the application's database, if f+1 replicas confirm its digest. Otherwise
// the follower installs a checkpoint. It returns the work for the application, if any. The caller holds the session's
// lock.
func (f *Follower) resumeStored() (work func() error) {
	state, stored := f.Session.state, f.adapter.Stored()
	newest, lacks := state.Lacks()
	c := follower.Checkpoint{Ordinal: stored.At.Ordinal, Records: stored.At.Index, Sum: stored.Sum}
	switch {
	case f.probe == probeUntried && lacks && stored.At.Ordinal < newest.Ordinal:
		// An older checkpoint ends the attempt only when it is installed: a newer one may replace it during the fetch.
		f.probe = probeOver
		usable := stored.Sum != [32]byte{}
		for epoch := stored.Epoch; usable && epoch <= f.epoch.cluster.Epoch; epoch++ {
			_, usable = f.versionAt(epoch)
		}
		if usable && state.Presume(c) {
			f.probe = probeAsking
		}
	case f.probe == probeAsking:
		confirmed, decided := state.CheckPresumed()
		if decided {
			f.probe = probeOver
		}
		if confirmed {
			return func() error {
				err := f.adapter.Install(delivery.Position{}, c, stored.Epoch, 0, nil)
				if err == nil {
					f.has(c.Ordinal, c.Sum)
				}
				return err
			}
		}
	}
	return nil
}

// install continues after a checkpoint that was named in an epoch; here is nil if the application needs no state.
func (f *Follower) install(e *epoch, c follower.Checkpoint, here *snapshot.Checkpoint) error {
	f.abandon()
	if f.spool != nil && f.spool.Status().Base != c {
		f.dropSpool(nil)
	}
	kept := f.dir != nil && !f.dir.temporary
	if kept && here != nil {
		if err := f.verify(here); err != nil {
			if f.damaged++; f.damaged >= mostDamaged {
				return fmt.Errorf("cannot read the checkpoint of ordinal %d: %w; check the disk", c.Ordinal, err)
			}
			f.o.Log.Warn("the follower's saved checkpoint is damaged; fetching it again", "why", err)
			return f.dir.store.Undo(0)
		}
		f.damaged = 0
	}
	s := f.Session
	s.mu.Lock()
	jumped := s.epoch == e && s.state.Jump(c)
	if jumped {
		s.state.Replay(kept)
		f.replaying, f.own, f.lastEpoch = kept, nil, 0
		f.probe = probeOver // it needs a follower that has applied nothing
		if here != nil {
			f.spoolFor(c)
			f.stage = spoolRestored
		}
		s.step()
	}
	s.mu.Unlock()
	if !jumped {
		return nil
	}
	return f.jump(e, c, here)
}

// invalidateDiverged keeps the next start from resuming a database whose state was found to be wrong.
func (f *Follower) invalidateDiverged() {
	if !errors.Is(f.Err(), ErrDiverged) {
		return
	}
	if err := f.adapter.Invalidate(); err != nil {
		f.o.Log.Error("cannot invalidate the diverged database; remove it before the next start", "error", err)
	}
}

// verify hashes all blocks of a checkpoint that an earlier process may have written, so that the application is never
// given a part of a damaged one.
func (f *Follower) verify(c *snapshot.Checkpoint) (err error) {
	var block []byte
	m := c.Manifest()
	for i := 0; i < m.Count() && err == nil && f.Err() == nil; i++ {
		block, err = c.AppendBlock(block[:0], i)
	}
	return err
}

// take returns the next certified records, from the journal as long as it has them. The caller holds the session's
// lock.
func (f *Follower) take() (batch []app.Record, journalled bool) {
	state := f.Session.state
	if !f.replaying {
		batch = state.Take()
		f.received.Add(follower.Size(batch))
		return batch, false
	}
	count, wrong := state.TakeOwn(f.own)
	batch, f.own = f.own[:count:count], f.own[count:]
	if wrong {
		f.o.Log.Warn("the follower's saved records differ from the cluster's; fetching the rest from the replicas",
			"ordinal", state.Progress().Taken+1)
		f.replaying, f.own = false, nil
		state.Replay(false)
	}
	return batch, true
}

// readJournal reads the records that follow those of the application, or ends the replay.
func (f *Follower) readJournal() error {
	if f.own = f.dir.journal.read(f.applied.Load() + 1); len(f.own) == 0 {
		f.Session.mu.Lock()
		defer f.Session.mu.Unlock()
		f.replaying = false
		f.Session.state.Replay(false)
	}
	return nil
}
