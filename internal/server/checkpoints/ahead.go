package checkpoints

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/sys/chans"
)

// An epoch ends only when a quorum has written the same last checkpoint, and all updates wait for that. So a replica
// tries both before it votes for a reconfiguration, while updates continue:
//
//  1. It writes a sketch: the last checkpoint as it would be now, which is never committed.
//  2. It has a recent checkpoint confirmed by a quorum, which shows that the replicas write equal snapshots.
//  3. It repeats the sketch while the difference shrinks, as in the live migration of a virtual machine. The last
//     checkpoint shares the blocks of the sketch, and few differ by then.

const (
	// aheadLeft is a difference, in bytes, that is too small for another sketch.
	aheadLeft = 32 << 20
	// trialPoll is the pause between two looks at the checkpoints, and before a sketch is repeated.
	trialPoll = 20 * time.Millisecond
	// snapshotPatience is how long an application may answer app.ErrNoSnapshot before the trial fails.
	snapshotPatience = 30 * time.Second
	snapshotAgain    = 500 * time.Millisecond
	// mostYields is how many checkpoints may displace a sketch before the last of them counts in its place.
	mostYields = 3
	// peerPatience is how long peers get to confirm a checkpoint, beyond the time that follows from the state's size.
	peerPatience = time.Minute
	// requestAgain is the pause between two requests for a checkpoint.
	requestAgain = time.Second
)

var (
	errEnding      = errors.New("its epoch is already ending")
	errUnconfirmed = errors.New("no quorum has confirmed its checkpoint; run prime status to see which replicas are " +
		"down, cannot write checkpoints, or have other states")
)

// Trial is the input of Try.
type Trial struct {
	Change *reconfig.Document
	// Request submits host.CheckpointRequest. It is nil if the cluster has no such requests, or no snapshots to compare.
	Request func()
	// Now returns the agreed time in Unix nanoseconds, or 0 if it is unknown.
	Now func() int64
}

// Tried is what a trial has measured, also if it has failed.
type Tried struct {
	Bytes  uint64        // of the last checkpoint of the epoch
	Waited time.Duration // for peers or a snapshot, while this replica wrote nothing
}

// ahead is what the writer shares with a trial. Service.mu guards it.
type ahead struct {
	state   *effect.State // of the sketch that is wanted; nil if none is
	result  chan sketch   // takes its outcome
	last    outcome
	failure error // see Failure
}

// outcome is the result of this replica's latest attempt at a checkpoint.
type outcome struct {
	count   int // of attempts
	ordinal uint64
	err     error
}

// sketch is the result of one trial write.
type sketch struct {
	snapshot.Laid
	ordinal uint64
	err     error
}

// Failure returns why the last checkpoint or trial write has failed; nil if it has succeeded.
func (s *Service) Failure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ahead.failure
}

// LastError returns why the latest checkpoint was not written, also if the application has only skipped it.
func (s *Service) LastError() error {
	last, _ := s.lastOutcome()
	return cannotWrite(last.err)
}

// noteOutcome records an attempt at a checkpoint. The caller holds mu.
func (s *Service) noteOutcome(ordinal uint64, err error) {
	s.ahead.last = outcome{s.ahead.last.count + 1, ordinal, err}
	s.noteRepair(ordinal, err)
	if !skipped(err) {
		s.ahead.failure = cannotWrite(err)
	}
}

// skipped reports whether a checkpoint was left out for a reason that need not affect the next one.
func skipped(err error) bool {
	return errors.Is(err, errAbandoned) || errors.Is(err, errOlder) || errors.Is(err, app.ErrNoSnapshot)
}

// cannotWrite adds the remedy to the error of a checkpoint, which may be nil.
func cannotWrite(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, snapshot.ErrFull):
		return fmt.Errorf("cannot write a checkpoint: %w; free up space, or raise the quota", err)
	}
	return fmt.Errorf("cannot write a checkpoint: %w; check the application's snapshot and the disk", err)
}

func (s *Service) lastOutcome() (last outcome, wanted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ahead.last, s.keeper.Wanted() != 0
}

// Try returns why this replica could not end its epoch with a change now. Calls must not overlap.
func (s *Service) Try(ctx context.Context, t Trial) (tried Tried, err error) {
	begun := time.Now()
	r := s.sketchUntilDone(ctx, t, &tried)
	before := int64(math.MaxInt64)
	if r.err == nil && t.Request != nil {
		waited, err := s.awaitAgreement(ctx, t, r.ordinal, time.Since(begun)-tried.Waited)
		tried.Waited += waited
		if err != nil {
			return tried, err
		}
	}
	for r.err == nil && r.Differed > aheadLeft && r.Differed <= before/2 {
		before = r.Differed
		r = s.sketchUntilDone(ctx, t, &tried)
	}
	tried.Bytes = r.Bytes
	return tried, r.err
}

// sketchUntilDone writes a sketch, and repeats it if a checkpoint comes between.
func (s *Service) sketchUntilDone(ctx context.Context, t Trial, tried *Tried) sketch {
	first, _ := s.lastOutcome()
	for since := time.Now(); ; {
		r := s.sketchOnce(ctx, t.Change)
		last, _ := s.lastOutcome()
		switch {
		case ctx.Err() != nil:
			return sketch{err: context.Cause(ctx)}
		case errors.Is(r.err, errEnding):
			return r
		case errors.Is(r.err, errAbandoned) && last.count >= first.count+mostYields && s.history == nil &&
			!skipped(last.err):
			stats, _ := s.Stats()
			return sketch{snapshot.Laid{Bytes: stats.Bytes}, last.ordinal, cannotWrite(last.err)}
		case errors.Is(r.err, errAbandoned):
			since = time.Now()
		case errors.Is(r.err, app.ErrNoSnapshot) && time.Since(since) < snapshotPatience:
			_ = chans.Sleep(ctx, snapshotAgain)
			tried.Waited += snapshotAgain
		default:
			r.err = cannotWrite(r.err)
			s.mu.Lock()
			s.ahead.failure = r.err
			s.mu.Unlock()
			return r
		}
		_ = chans.Sleep(ctx, trialPoll)
		tried.Waited += trialPoll
	}
}

// sketchOnce asks the application for a snapshot, unless a checkpoint is in progress, and waits for the writer.
func (s *Service) sketchOnce(ctx context.Context, d *reconfig.Document) sketch {
	result := make(chan sketch, 1)
	s.o.Post(func(h *host.Host, _ clock.Instant) {
		state, err := s.lastState(h, d)
		if err != nil {
			result <- sketch{err: err}
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if ctx.Err() == nil {
			s.ahead.state, s.ahead.result = state, result
			s.o.Applier.Records().Sketch(state)
		}
	})
	select {
	case r := <-result:
		return r
	case <-ctx.Done():
		s.endSketch(nil, sketch{})
		return sketch{err: context.Cause(ctx)}
	}
}

// lastState returns the core's state as the last checkpoint would have it if the epoch ended now.
func (s *Service) lastState(h *host.Host, d *reconfig.Document) (*effect.State, error) {
	switch _, wanted := s.lastOutcome(); {
	case h.Ending().Decided != 0:
		return nil, errEnding
	case wanted:
		return nil, errAbandoned
	}
	return s.o.Shared.Carry(h.Core().State(), d)
}

// endSketch passes a result to the trial that waits for the sketch of a state. nil stands for any state.
func (s *Service) endSketch(state *effect.State, r sketch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if a := &s.ahead; a.state != nil && (state == nil || state == a.state) {
		a.state = nil
		a.result <- r
	}
}

// sketchYields reports whether a sketch must make way. A history does not yield to the small checkpoints beside it,
// or it might never complete. The caller holds mu.
func (s *Service) sketchYields(d *delivery.Due) bool {
	return d.State != s.ahead.state || s.history == nil && s.keeper.Wanted() != 0
}

func (s *Service) makeSketch(w *write) {
	laid, err := s.writeSketch(w)
	s.noteRoom(err)
	s.mu.Lock()
	if s.sketchYields(w.due) { // the checkpoint shares this sketch's blocks
		err = errAbandoned
	}
	s.mu.Unlock()
	s.endSketch(w.due.State, sketch{laid, w.due.State.Ordinal, err})
}

func (s *Service) writeSketch(w *write) (laid snapshot.Laid, err error) {
	defer w.release()
	if w.due.Err != nil {
		return laid, w.due.Err
	}
	to, err := s.store.Begin(w.due.State.Ordinal, s.pins()...)
	if err != nil {
		return laid, err
	}
	defer to.Abort()
	if err := s.fill(to, w); err != nil {
		return laid, err
	}
	return to.Lay()
}

// awaitAgreement waits until a quorum has confirmed this replica's checkpoint of an ordinal after executed, or a recent
// one. write is how long the state takes to be written. Any replica may skip a checkpoint, so the request is repeated.
func (s *Service) awaitAgreement(ctx context.Context, t Trial, executed uint64,
	write time.Duration) (waited time.Duration, err error) {
	pause := max(core.RequestPause, s.o.Config.Cluster.Rates().Checkpoint)
	rest := pause + restFactor*write
	seen, _ := s.lastOutcome()
	for next := time.Duration(0); ; {
		last, wanted := s.lastOutcome()
		if last.count != seen.count {
			if last.err != nil && !skipped(last.err) {
				return waited, cannotWrite(last.err)
			}
			if seen = last; last.err == nil && last.ordinal > executed { // slower peers are still writing it
				next = waited + rest
			}
		}
		newest, due := s.Newest().Ordinal, !wanted && waited >= next
		unconfirmed := newest < last.ordinal && !skipped(last.err)
		switch {
		case newest > executed, due && s.isRecent(t, last, rest):
			return waited, nil
		case due && pause > peerPatience && waited > core.RequestPause && !unconfirmed: // the next may be hours away
			return waited, nil
		case waited > min(pause, peerPatience)+peerPatience+2*restFactor*write:
			return waited, cmp.Or(cannotWrite(last.err), errUnconfirmed)
		case due:
			next = waited + requestAgain
			t.Request()
		}
		if chans.Sleep(ctx, trialPoll) != nil {
			return waited, context.Cause(ctx)
		}
		if !wanted {
			waited += trialPoll
		}
	}
}

// isRecent reports whether the replica's latest checkpoint is confirmed, and too young for another request.
// One that operators have chosen in a forced reconfiguration shows no agreement.
func (s *Service) isRecent(t Trial, last outcome, within time.Duration) bool {
	newest := s.Newest().Ordinal
	if newest == 0 || newest < last.ordinal || newest == s.o.Began && s.forced() != nil {
		return false
	}
	now := t.Now()
	return now != 0 && time.Duration(now-s.StableTime()) < within
}
