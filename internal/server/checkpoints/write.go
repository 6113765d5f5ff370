package checkpoints

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/keeper"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/health"
)

var (
	errAbandoned = errors.New("abandoned for a later checkpoint")
	errOlder     = errors.New("a newer checkpoint already exists")
)

// write is a task of the writer.
type write struct {
	due      *delivery.Due
	snapshot app.Snapshot // nil if the application has none, and after release
}

func (w *write) release() {
	if w.snapshot != nil {
		w.snapshot.Release()
		w.snapshot = nil
	}
}

// Prepare implements delivery.Checkpoints.
func (s *Service) Prepare(d *delivery.Due) {
	if s.reach(d) && !d.Sketch && d.State.Begins != 0 {
		s.endSketch(nil, sketch{err: errEnding})
	}
}

func (s *Service) reach(d *delivery.Due) (wanted bool) {
	s.step(func(k *keeper.Keeper) { wanted = d.Sketch || k.Reach(d.State.Ordinal) })
	return wanted
}

// Make implements delivery.Checkpoints. It releases the snapshot even if the writer has ended: an application may be
// unable to close its database before that.
func (s *Service) Make(d *delivery.Due, taken app.Snapshot) {
	w, queued := write{d, taken}, false
	if s.reach(d) {
		queued, _ = s.writes.Offer(w, 1, math.MaxInt)
	}
	if !queued {
		w.release()
	}
}

// Sketch implements delivery.Checkpoints.
func (s *Service) Sketch(d *delivery.Due, taken app.Snapshot) { s.Make(d, taken) }

// Miss implements delivery.Checkpoints.
func (s *Service) Miss(d *delivery.Due) {
	s.step(func(k *keeper.Keeper) {
		if ordinal := d.State.Ordinal; k.EndWrite(ordinal) {
			s.stats.Skipped++
			s.noteOutcome(ordinal, cmp.Or(d.Err, app.ErrNoSnapshot))
			s.o.Post(func(h *host.Host, now clock.Instant) { h.CheckpointFailed(now, ordinal) })
		}
	})
}

// WritingSince returns when the unfinished checkpoint write began or last made progress; zero if there is none.
func (s *Service) WritingSince() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.progress
}

func (s *Service) setProgress(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress = at
}

// runWriter writes and removes checkpoints, one at a time.
func (s *Service) runWriter() {
	for stopped := false; !stopped; {
		select {
		case <-s.writes.Ready():
		case <-s.pruning:
			s.prune()
		case <-s.ctx.Done():
			s.writes.Close()
			stopped = true
			free, known := s.free() // the replica may have stopped for lack of space
			if len(s.pruning) > 0 || known && s.mayUnpin(free) {
				s.prune()
			}
		}
		all, _ := s.writes.Take(nil)
		for i := range all {
			if s.setProgress(time.Now()); all[i].due.Sketch {
				s.makeSketch(&all[i])
			} else {
				s.makeCheckpoint(&all[i])
			}
			s.setProgress(time.Time{})
		}
	}
}

// prune removes the checkpoints that the stable one replaces, once the evidence of a dispute is safe.
func (s *Service) prune() {
	stable := s.stable()
	s.SaveTrust()
	s.keepEvidence()
	if s.awaitsSpool() {
		return
	}
	if err := s.store.Prune(stable.Ordinal, s.pins()...); err != nil {
		s.o.Log.Warn("cannot remove an old checkpoint", "why", err)
	}
	chans.Wake(s.sweeping)
}

func (s *Service) pins() []uint64 {
	served := s.served()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.history != nil {
		s.keeper.KeepBase(s.history.Base())
	}
	return s.keeper.Pins(served)
}

// SaveTrust stores the Trust, and logs a failure. It waits for the disk.
func (s *Service) SaveTrust() {
	if err := s.o.Applier.SaveTrust(); err != nil {
		s.o.Log.Warn("cannot record whether other replicas confirmed the application's state", "why", err)
	}
}

// makeCheckpoint writes a checkpoint and reports the outcome to the host.
func (s *Service) makeCheckpoint(w *write) {
	begun, ordinal, log := time.Now(), w.due.State.Ordinal, s.o.Log
	m, err := s.writeCheckpoint(w)
	s.noteRoom(err)
	s.step(func(k *keeper.Keeper) {
		k.EndWrite(ordinal)
		s.noteOutcome(ordinal, err)
		if s.pace.written(begun, time.Now()); err != nil {
			s.stats.Skipped++
			return
		}
		s.stats.Made++
		s.stats.Last, s.stats.Bytes, s.stats.LastMS = ordinal, m.TotalBytes, time.Since(begun).Milliseconds()
	})
	switch {
	case err == nil:
		s.o.Troubles.End(health.TransferTooSlow)
		log.Debug("checkpoint created", "ordinal", ordinal, "bytes", m.TotalBytes, "took", time.Since(begun))
		s.o.Post(func(h *host.Host, now clock.Instant) { h.CheckpointWritten(now, ordinal, m.Digest()) })
		return
	case s.ctx.Err() != nil:
		log.Info("checkpoint canceled because the replica is stopping", "ordinal", ordinal, "why", err)
	case errors.Is(err, errAbandoned):
		log.Info("checkpoint abandoned for a later one: writing it took longer than the checkpoint interval; if this "+
			"persists, raise limits.checkpoint_ordinals and limits.checkpoint_bytes, or use a faster disk", "ordinal", ordinal)
	case errors.Is(err, snapshot.ErrFull):
		log.Warn("cannot write a checkpoint: out of space; the replica continues, but its write-ahead log grows until a "+
			"checkpoint succeeds; free up disk space", "ordinal", ordinal, "why", err)
	default:
		log.Warn("cannot write a checkpoint; the replica continues without it", "ordinal", ordinal, "why", err)
	}
	s.o.Post(func(h *host.Host, now clock.Instant) { h.CheckpointFailed(now, ordinal) })
}

// writeCheckpoint stores a checkpoint, unless it is stored already.
func (s *Service) writeCheckpoint(w *write) (m merkle.Manifest, err error) {
	defer w.release()
	ordinal := w.due.State.Ordinal
	if s.o.Applier.Trust().Wrong(ordinal) { // the replica voted for another digest before its restart
		return m, errOlder
	}
	if err := s.syncHistory(); err != nil {
		return m, err
	}
	if before, err := s.store.Get(ordinal); err == nil {
		return before.Manifest(), nil
	}
	if all := s.store.List(); len(all) > 0 && all[len(all)-1].Ordinal > ordinal {
		return m, errOlder
	}
	if s.Newest().Ordinal != 0 { // pins may have ended since, which frees space
		s.prune()
	}
	to, err := s.store.Begin(ordinal, s.pins()...)
	if err != nil {
		return m, err
	}
	defer to.Abort()
	if err := s.fill(to, w); err != nil {
		return m, err
	}
	hashed, written := to.Cost()
	s.o.Log.Debug("checkpoint written", "ordinal", ordinal, "hashed", hashed, "written", written)
	s.noteWritten(uint64(written))
	return to.Commit()
}

// fill writes the content and releases the snapshot, so that the application never waits for the final sync.
func (s *Service) fill(to *snapshot.Writer, w *write) error {
	defer w.release()
	return Encode(to, s.o.Config.Cluster.Rules, w.due, w.snapshot, func() bool {
		if s.ctx.Err() != nil { // a large checkpoint must not use up the deadline of a shutdown
			return true
		}
		if s.o.Applier.Installing() > w.due.State.Ordinal { // the application cannot restore while its snapshot is open
			return true
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.progress = time.Now()
		if w.due.Sketch && s.history != nil {
			return s.sketchYields(w.due)
		}
		return w.due.Sketch && s.sketchYields(w.due) || s.keeper.Superseded(w.due.State.Ordinal)
	})
}

// Encode writes the head of a checkpoint and the snapshot, which may be nil. It fails once abandoned returns true.
func Encode(to *snapshot.Writer, rules int, d *delivery.Due, taken app.Snapshot, abandoned func() bool) error {
	return delivery.Guarded(func() error {
		if _, err := to.Write(appendHead(nil, labelled(d, feature.CheckpointContent.In(rules)), taken != nil)); err != nil {
			return err
		}
		if err := to.EndHead(); err != nil || taken == nil {
			return err
		}
		_, err := taken.WriteTo(&yielding{to, abandoned})
		return err
	})
}

// yielding is a writer that fails once its checkpoint is abandoned.
type yielding struct {
	to        *snapshot.Writer
	abandoned func() bool
}

// Write implements io.Writer. It writes in pieces, because a snapshot may arrive in one call.
func (y *yielding) Write(b []byte) (written int, err error) {
	for piece := range slices.Chunk(b, 8*merkle.Size) {
		if y.abandoned() {
			return written, errAbandoned
		}
		n, err := y.to.Write(piece)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

// WritePage implements delivery.PageWriter.
func (y *yielding) WritePage(known *[32]byte, load func() ([]byte, error)) (*[32]byte, error) {
	if y.abandoned() {
		return nil, errAbandoned
	}
	return y.to.WritePage(known, load)
}
