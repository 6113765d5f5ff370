package checkpoints

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/sys/chans"
)

// All updates wait for the last checkpoint of an epoch. A replica therefore writes a sketch of its state before it
// votes for a reconfiguration, while updates continue. The last checkpoint is written over the sketch, and little
// differs by then. As in the live migration of a virtual machine, this repeats while the difference shrinks.

const (
	// aheadLeft is a difference, in bytes, that is too small for another round.
	aheadLeft = 32 << 20
	// aheadTime is when a replica votes although its sketch is not complete.
	aheadTime = 10 * time.Minute
	// aheadPause is the least time between two runs, so that a peer's endless requests cause no endless writing.
	aheadPause = 2 * aheadTime
	// aheadRetry is the pause after a sketch has yielded to a checkpoint.
	aheadRetry = 20 * time.Millisecond
)

// ahead is the last run of sketches.
type ahead struct {
	begun   time.Time
	ended   chan struct{} // nil before the first run
	results chan sketch
}

// sketch is the outcome of one round.
type sketch struct {
	differed int64 // bytes
	err      error
}

var errNoSketch = errors.New("the replica has no state, or its epoch is ending")

// Ahead has the state written in advance, waits a while for that, and reports whether the replica may vote.
func (s *Service) Ahead(wait time.Duration) bool {
	if stats, _ := s.Stats(); !s.durable() || 0 < stats.Bytes && stats.Bytes < aheadLeft {
		return true
	}
	s.mu.Lock()
	if s.ahead.ended == nil || time.Since(s.ahead.begun) > aheadPause {
		s.ahead = ahead{time.Now(), make(chan struct{}), make(chan sketch, 1)}
		go s.writeAhead(s.ahead)
	}
	ended := s.ahead.ended
	s.mu.Unlock()
	select {
	case <-ended:
	case <-time.After(wait):
	}
	select {
	case <-ended:
		return true
	default:
		return false
	}
}

func (s *Service) writeAhead(run ahead) {
	defer close(run.ended)
	ctx, cancel := context.WithTimeout(s.ctx, aheadTime)
	defer cancel()
	for before := int64(math.MaxInt64); ; {
		s.o.Post(s.requestSketch)
		var r sketch
		select {
		case r = <-run.results:
		case <-ctx.Done():
			return
		}
		switch {
		case errors.Is(r.err, errAbandoned):
			_ = chans.Sleep(s.ctx, aheadRetry)
		case r.err != nil:
			return
		case r.differed <= aheadLeft || r.differed > before/2:
			s.o.Log.Info("wrote the state to disk in advance, so that the reconfiguration does not delay updates",
				"took", time.Since(run.begun).Round(time.Millisecond))
			return
		default:
			before = r.differed
		}
	}
}

// requestSketch asks the application for a snapshot, unless a checkpoint is in progress.
func (s *Service) requestSketch(h *host.Host, _ clock.Instant) {
	switch executed, _, _ := h.Core().Progress(); {
	case executed == 0 || h.Ending().Decided != 0:
		s.endSketch(sketch{err: errNoSketch})
	case s.checkpointWanted():
		s.endSketch(sketch{err: errAbandoned})
	default:
		s.o.Records.Sketch(h.Core().State())
	}
}

func (s *Service) checkpointWanted() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.keeper.Wanted() != 0
}

func (s *Service) endSketch(r sketch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case s.ahead.results <- r:
	default: // the run has timed out
	}
}

func (s *Service) makeSketch(w *write) {
	differed, err := s.writeSketch(w)
	if errors.Is(err, snapshot.ErrFull) {
		s.noteRoom(err)
	}
	if s.checkpointWanted() { // it is written over this sketch
		err = errAbandoned
	} else if err != nil {
		s.o.Log.Info("cannot write the state to disk in advance of the reconfiguration", "why", err)
	}
	s.endSketch(sketch{differed, err})
}

func (s *Service) writeSketch(w *write) (differed int64, err error) {
	defer w.release()
	to, err := s.store.Begin(w.due.State.Ordinal, s.pins()...)
	if err != nil {
		return 0, err
	}
	defer to.Abort()
	to.Gentle = true
	if err := s.fill(to, w); err != nil {
		return 0, err
	}
	return to.Lay()
}
