package checkpoints

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"sync"
	"time"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/engine/keeper"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/health"
)

// mostUnable is for how many seconds a spool waits for an application process that has detached.
const mostUnable = 60

// longTransfer is the state of a transfer that may outlast the peers' history. docs/adr/0104-long-transfers.md has its
// phases: it is in none without a spool, in spooling until the replay starts, and otherwise as replay.go decides.
type longTransfer struct {
	// Only the fetcher's goroutine uses these.
	spool   *reader.Spool      // nil if there is none
	stop    context.CancelFunc // ends the replay; nil if that has not started
	ended   chan error         // gets the replay's failure
	refused uint64             // the base of the last spool
	known   uint64             // the spool's last certified ordinal at the previous check
	checked time.Time
	unable  int // checks in a row at which the application could not replay

	mu      sync.Mutex
	resumed *reader.Spool       // spool, if it is from an earlier epoch or process
	fetched follower.Checkpoint // the last that has arrived
	replay  *transfer.Progress  // nil unless the application is replaying
}

func (l *longTransfer) setReplay(p *transfer.Progress) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.replay = p
}

// inherited returns the status of a resumed spool, or zero. Its base may be of an earlier epoch.
func (l *longTransfer) inherited() reader.SpoolStatus {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.resumed == nil {
		return reader.SpoolStatus{}
	}
	return l.resumed.Status()
}

// Connect names the application. It must precede Run.
func (s *Service) Connect(application *delivery.Deliverer) { s.application = application }

func (s *Service) spoolOptions() reader.SpoolOptions {
	c := &s.o.Config
	return reader.SpoolOptions{Dir: filepath.Join(c.Dir, Directory), News: func() { chans.Wake(s.flush) },
		Options: reader.Options{Cluster: c.Cluster, Key: c.Key, Log: s.o.Log,
			Member: &reader.Member{ID: group.ID(c.Node.ID), Asker: s.o.Asker}}}
}

func (s *Service) canSpool() bool {
	return s.durable() && s.application != nil && feature.Readers.In(s.o.Config.Cluster.Rules)
}

// resumeSpool continues the transfer of an earlier epoch or process.
func (s *Service) resumeSpool() {
	if l := &s.long; s.canSpool() {
		l.spool = reader.ResumeSpool(s.spoolOptions())
		l.mu.Lock()
		defer l.mu.Unlock()
		l.resumed = l.spool
	}
}

// startSpool starts a spool for the checkpoint that is arriving, or has just arrived.
func (s *Service) startSpool() {
	l := &s.long
	l.mu.Lock()
	base := l.fetched
	l.fetched = follower.Checkpoint{}
	l.mu.Unlock()
	if l.spool != nil || !s.canSpool() || !s.application.CanReplay() {
		return
	}
	if p := s.agent.Progress(); p.Active() && p.Ordinal != l.refused {
		if m, first, ok := s.agent.Head(); ok {
			base, _ = describe(transfer.Target{Ordinal: m.Ordinal, Digest: m.Digest()}, first)
		}
	}
	if base.Snapshot && base.Ordinal != l.refused {
		l.spool, l.known, l.checked = reader.NewSpool(s.spoolOptions(), base), base.Ordinal, time.Now()
		s.step(func(k *keeper.Keeper) { k.KeepSpooled(base.Ordinal, 0) })
	}
}

// tendSpool advances a long transfer. It reports whether that takes care of the request, which may be zero.
func (s *Service) tendSpool(request transfer.Target) (handled bool) {
	l := &s.long
	if s.startSpool(); l.spool == nil {
		return false
	}
	status := l.spool.Status()
	if status.Phase == reader.SpoolConfirming {
		return true
	}
	base := transfer.Target{Ordinal: status.Base.Ordinal, Digest: status.Base.Digest}
	stored := s.store.Find(base.Digest) != nil
	later := request.Ordinal > base.Ordinal && s.store.Find(request.Digest) == nil
	if over, why := s.spoolOver(&status, request, stored, later); over {
		s.dropSpool(why)
		return false
	}
	switch {
	case l.stop != nil:
		return later || s.agent.Progress().Active() || s.replaying()
	case !stored:
		s.step(func(k *keeper.Keeper) { k.KeepSpooled(base.Ordinal, 0) })
		s.agent.Hold(status.Hold())
		if request.Ordinal != 0 && !s.agent.Progress().Active() {
			s.agent.Fetch(base) // the request is then only the alternative, in case the peers have removed the base
		}
		return false
	case later:
		s.agent.Hold(transfer.NotHeld)
		s.startReplay(status.Base)
	}
	return later
}

func (s *Service) replaying() bool {
	s.long.mu.Lock()
	defer s.long.mu.Unlock()
	return s.long.replay != nil
}

// spoolOver reports whether the spool must go. The error is nil if it is merely not needed.
func (s *Service) spoolOver(status *reader.SpoolStatus, request transfer.Target, stored, later bool) (bool, error) {
	l, p := &s.long, s.agent.Progress()
	select {
	case err := <-l.ended:
		l.ended = nil
		return true, err
	default:
	}
	switch {
	case status.Err != nil && l.stop == nil:
		return true, status.Err
	case !stored && p.Active() && p.Ordinal != status.Base.Ordinal:
		return true, errors.New("the other replicas no longer hold the checkpoint that was being fetched")
	case stored && later && (status.Phase == reader.SpoolWaiting || !s.application.CanReplay()):
		return true, nil // another transfer is quick, or the only way
	case request.Ordinal != 0 && request.Ordinal < status.Base.Ordinal && l.stop == nil:
		return true, nil
	case time.Since(l.checked) < time.Second:
		return false, nil
	}
	a, known := s.application.Standing(), cmp.Or(l.known, status.Known) // a resumed spool has no previous check
	l.known, l.checked = status.Known, time.Now()
	if l.unable++; !stored || s.application.CanReplay() {
		l.unable = 0
	}
	if l.unable > mostUnable || a.State == delivery.Failed {
		l.unable = 0
		return true, nil
	}
	caughtUp := a.State == delivery.Following && !a.Restoring && a.Ordinal >= max(known, status.Base.Ordinal)
	if caughtUp = caughtUp && request.Ordinal == 0; caughtUp && status.Phase == reader.SpoolRunning {
		s.o.Troubles.End(health.TransferTooSlow)
	}
	return caughtUp, nil
}

func (s *Service) startReplay(base follower.Checkpoint) {
	l := &s.long
	s.o.Log.Info("the application executes the updates that arrived during the transfer", "after", base.Ordinal)
	ctx, stop := context.WithCancel(s.ctx)
	r, ended := &replay{s: s, spool: l.spool, base: base}, make(chan error, 1)
	l.stop, l.ended = stop, ended
	go func() {
		ended <- r.run(ctx)
		chans.Wake(s.flush)
	}()
}

// stopReplay waits until the replay no longer uses the spool or the transfer.
func (s *Service) stopReplay() {
	if l := &s.long; l.stop != nil {
		if l.stop(); l.ended != nil {
			<-l.ended
		}
		l.stop, l.ended = nil, nil
		l.setReplay(nil)
		s.application.EndReplay()
	}
}

// dropSpool returns to ordinary transfers. One that is in progress continues.
func (s *Service) dropSpool(why error) {
	l := &s.long
	s.stopReplay()
	l.spool.Discard()
	l.refused, l.spool = l.spool.Status().Base.Ordinal, nil
	s.agent.Hold(transfer.NotHeld)
	s.step(func(k *keeper.Keeper) { k.KeepSpooled(0, 0) })
	switch {
	case why == nil || s.ctx.Err() != nil:
	case errors.Is(why, reader.ErrTooSlow):
		s.tooSlow(why.Error() + "; " + reader.SlowTransferRemedy)
	case errors.Is(why, transfer.ErrDiffers):
		s.o.Log.Warn("the application reached another state than the other replicas after restoring a checkpoint; " +
			"discarding that state; check that Restore loads all that Snapshot writes, and that updates are deterministic")
	default:
		s.o.Log.Warn("cannot use the updates that arrived during the transfer; it may have to be repeated", "why", why)
	}
}

// closeSpool leaves the spool to the next epoch or process.
func (s *Service) closeSpool() {
	if s.stopReplay(); s.long.spool != nil {
		s.long.spool.Close()
	}
}

// tooSlow raises the warning of a transfer that cannot win against the load. Catching up, or writing a
// checkpoint, clears it.
func (s *Service) tooSlow(causeAndRemedy string) {
	s.o.Troubles.Begin(health.TransferTooSlow, "the state transfer cannot keep up with the load: "+causeAndRemedy)
}

// requested returns the checkpoint that the replica needs most, or zero.
func (s *Service) requested() transfer.Target {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.keeper.Requested()
}
