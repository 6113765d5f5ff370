package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/catchup"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/stack"
)

// progressInterval is the time between two log lines about a replay.
const progressInterval = 10 * time.Second

// startup is the input of the start sequence, and what the sequence has found.
type startup struct {
	plan       membership.Plan
	past       *host.Past // the log to replay; nil if it is new, or the replica is ephemeral
	check      membership.Check
	firstEpoch uint32 // in which the cluster began with an empty state
	lacksState bool   // neither the log nor a checkpoint has the state with which this later epoch begins
	timing     core.Timing
	wrap       func(core.Machine) core.Machine // may be nil

	lastInput clock.Instant    // of the replayed log
	catchUp   catchup.Counters // of the replayed log, which the status leaves out
	certainty *host.Certainty  // set when a full check has passed
}

// emptyLog reports whether the log has no input to replay. Its first record only describes the core.
func (s *startup) emptyLog() bool {
	if s.past == nil {
		return true
	}
	extent := s.past.Log.Extent()
	return s.past.Start.Ordinal == 0 && extent.Next-extent.First <= 1
}

// chooseFirstPhase sets the check for lost state, and returns the first phase that has work.
func (s *startup) chooseFirstPhase() phase {
	if s.check = s.plan.CheckFor(s.emptyLog()); s.plan.Role != membership.Signs {
		s.check = membership.FullCheck
	}
	if s.past != nil {
		return replaying
	}
	return s.phaseAfterReplay()
}

func (s *startup) phaseAfterReplay() phase {
	if s.check == membership.NoCheck {
		return entering
	}
	return asking
}

// run is the goroutine of the loop. Each phase is one function, which returns the next phase or a storage error.
func (l *loop) run() {
	clean := false
	defer func() { l.finish(recover(), clean) }()
	for {
		var next phase
		var err error
		switch l.state.phase() {
		case replaying:
			next, err = l.replayLog()
		case asking:
			next = l.askPeers()
		case entering:
			next, err = l.enterEpoch()
		case joining:
			next, err = l.fetchState()
		case running:
			next, err = stopped, l.runProtocol()
			clean = err == nil
		}
		if err != nil {
			l.state.failStorage(err)
		}
		if next == stopped {
			return
		}
		l.state.transition(next)
	}
}

// replayLog gives the core its logged inputs again. The application receives what the core executes; messages are
// discarded, because the earlier run has sent them.
//
// This is the only phase in which the loop itself reads the disk. It therefore serves no requests, and publishes
// reports instead.
func (l *loop) replayLog() (next phase, err error) {
	past, begun := l.start.past, time.Now()
	extent, logged := past.Log.Extent(), begun
	stats := &Start{LogBytes: extent.Bytes, Ordinal: past.Start.Ordinal, ImageBytes: past.Start.Size()}
	hasState := past.Start.Ordinal > 0 || l.cfg.Cluster.Epoch == l.start.firstEpoch
	l.start.lastInput, err = l.host.Restore(past, func(e *wal.Entry, out *effect.Output) error {
		if !hasState && len(out.Deliver) > 0 && out.Deliver[0].Jump != nil {
			hasState = true // the state with which the replica entered the epoch needs no votes
			l.checkpoints.Known(l.checkpoints.Attested(out.Deliver[0].Ordinal))
		}
		if n := len(out.Deliver); n > 0 {
			l.published.replayed.Store(out.Deliver[n-1].Ordinal)
			l.app.deliver.NoteLogged(out.Deliver[n-1].Ordinal)
		}
		l.deliver(out.Deliver)
		l.faults.recordEvidence(out.Evidence)
		if out.Stable != nil {
			l.checkpoints.Known(transfer.Target{Ordinal: out.Stable.Ordinal, Digest: out.Stable.Digest})
		}
		if e == nil { // the snapshot of protocol state with which the log begins
			stats.ImageMS = 1e3 * time.Since(begun).Seconds()
			if out.Stable == nil && l.cfg.Cluster.Epoch > l.start.firstEpoch {
				return l.checkpoints.RecallInitial()
			}
			return nil
		}
		if stats.Inputs++; stats.Inputs%64 != 0 {
			return nil
		}
		r := l.makeReport()
		if first := past.Start.From; e.In > first && extent.Next > first {
			r.percent = int(100 * (e.In - first) / (extent.Next - first))
		}
		if time.Since(logged) > progressInterval {
			logged = time.Now()
			l.log.Info("replaying the write-ahead log", "percent", r.percent, "ordinal", r.Executed)
		}
		return l.paceReplay(r)
	})
	r := l.makeReport()
	if r.percent = 100; err != nil && !errors.Is(err, context.Canceled) && l.start.plan.Role == membership.Salvages {
		l.log.Warn("the remaining write-ahead log could be replayed only up to this ordinal",
			"ordinal", r.Executed, "why", err)
		err = nil
	}
	if err == nil && l.checkpoints.History() != nil { // the application also needs the records from before the log
		err = l.paceReplay(r)
	}
	if errors.Is(err, context.Canceled) {
		return stopped, nil
	} else if err != nil {
		return stopped, fmt.Errorf("cannot replay the write-ahead log: %w", err)
	}
	if r.Executed > 0 { // also if the replica stays in phase asking until it follows a later epoch
		l.followEpoch()
	}
	l.start.catchUp, stats.MS = r.CatchUp, 1e3*time.Since(begun).Seconds()
	l.published.replay.Store(stats)
	l.recallStableTime()
	l.log.Info("finished replaying the write-ahead log", "ordinal", r.Executed, "inputs", stats.Inputs,
		"took", time.Since(begun).Round(time.Millisecond))
	return l.start.phaseAfterReplay(), nil
}

// paceReplay publishes a report, and waits while the application is behind. A core without state must not wait: the
// records of earlier epochs then arrive only after the replay.
func (l *loop) paceReplay(r *report) error {
	l.published.report.Store(r)
	l.inputs.awaitsProgress.Store(true)
	for r.Executed > 0 && (l.app.congested() || l.app.records.Waiting() > l.app.limit) && !l.state.stopping() {
		select {
		case <-l.inputs.progress:
		case <-l.state.ctx.Done():
		}
	}
	return l.state.ctx.Err()
}

// askPeers waits for the check for lost state. A replica that has lost a vote could cast a conflicting one, and only
// its peers can tell. If they detect a loss, the node stays in this phase while its owner obtains a new key.
func (l *loop) askPeers() phase {
	if l.start.plan.Role != membership.Signs {
		l.await(nil)
		return stopped
	}
	r := l.makeReport()
	m := host.Memory{Self: l.self(), Group: l.shared.Group(), At: r.position, Blank: l.start.emptyLog()}
	if l.start.past != nil && len(r.Heard) > 0 {
		m.Said = r.Heard[m.Self.Index()]
	}
	var confirmed bool
	l.offload(func() { confirmed = l.hooks.CheckState(l.state.ctx, l.start.plan.Memory(l.start.check, m)) })
	if l.state.stopping() { // CheckState may have returned without a verdict
		return stopped
	}
	if l.start.check == membership.FullCheck {
		l.start.certainty = &host.Certainty{Sure: confirmed, View: r.View, Executed: r.Executed, Heard: r.Heard}
	}
	return entering
}

// enterEpoch records in the directory that the replica may have signed from now on. It then gives a core without state
// the last checkpoint of the previous epoch, if that is stored here. It also runs after a restart within an epoch.
func (l *loop) enterEpoch() (next phase, err error) {
	l.offload(func() { err = l.dir.Admit(*l.cfg, l.shared.Header(l.self()).Incarnation) })
	if err != nil {
		return stopped, fmt.Errorf("cannot record that this replica has started: %w", err)
	}
	if l.start.past != nil {
		l.faults.recordBlacklist(l.host.Core().Status().Blacklist)
		l.clock = clock.NewRealAt(l.start.lastInput + 1) // the core's time never goes back
		l.now = l.clock.Now()
		l.host.Resume(l.now, l.clock.Wall(), l.start.timing)
		if err := l.flush(); err != nil {
			return stopped, err
		}
	}
	if l.start.wrap != nil {
		l.host.Wrap(l.start.wrap)
	}
	if l.host.Begins(l.start.firstEpoch) {
		l.followEpoch()
		return running, nil
	}
	var state *effect.State
	var digest wire.Digest
	l.offload(func() { state, digest, err = l.checkpoints.Initial() })
	if err != nil {
		return stopped, err
	}
	if l.reportVotes(); state == nil {
		l.log.Info("this replica has no state yet; fetching it from its peers")
		return joining, nil
	}
	l.log.Info("entering the next epoch", "epoch", l.cfg.Cluster.Epoch, "after", state.Ordinal)
	l.host.Fetched(l.clock.Now(), state, digest)
	return running, nil
}

// followEpoch records that the core has a state of this epoch, so that no earlier forced reconfiguration condemns the
// application's state.
func (l *loop) followEpoch() {
	l.app.deliver.Judge(func(t *recovery.Trust) { t.Follow(l.cfg.Cluster.Epoch) })
}

// fetchState waits until the checkpoint service has given the core a state from the peers.
func (l *loop) fetchState() (phase, error) {
	l.seeker.Go(l.checkpoints.FetchInitial)
	for l.executedOrdinal() == 0 {
		if l.answerDrains(); !l.await(l.inputs.queue.Ready()) {
			return stopped, nil
		}
		if l.now = l.clock.Now(); l.stepInputs() {
			l.intake.firstOrdinal.Store(l.executedOrdinal()) // before the application installs that state
			if err := l.flush(); err != nil {
				return stopped, err
			}
		}
	}
	return running, nil
}

// finish enters phase stopped. A panic of the core stops only this replica, not its process.
//
// After a clean stop, it logs the remaining inputs and a record that tells the next start that no vote is missing. In
// every other case it writes nothing more, and the next start recovers as after a kill.
func (l *loop) finish(panicked any, clean bool) {
	if panicked != nil {
		what := fmt.Sprint(panicked)
		l.state.fail(crash(what), "internal error: this replica is stopping; please report this bug",
			"what", what, "last_input", describeInput(l.current),
			"events", l.monitor.RecentEvents(), "stack", string(stack.Trace()))
	}
	l.published.readIndex.Store(0)
	func() {
		defer func() {
			if recover() != nil { // the core is too damaged to report; a stale report would be false testimony
				l.published.report.Store(&report{phase: replaying, uncertain: true})
			}
		}()
		l.published.report.Store(l.makeReport())
	}()
	l.state.transition(stopped)
	l.seeker.Wait()
	if l.writer == nil {
		return
	}
	defer l.writer.Finish()
	if !clean {
		return
	}
	if l.writing {
		l.completeWrite(<-l.writer.Results())
	}
	if rest := l.host.Rest(); rest != nil {
		l.writer.Start(rest)
		if err := (<-l.writer.Results()).Err; err != nil {
			l.log.Warn("cannot record a clean shutdown; the next start recovers as after a crash", "error", err)
		}
	}
}

// describeInput describes an input for a bug report.
func describeInput(in core.Input) string {
	switch {
	case in.Message != nil:
		return fmt.Sprintf("message kind=%d from %s digest=%s", in.Message.Kind, in.Message.Sender, in.Message.Digest)
	case len(in.Submit) > 0:
		return fmt.Sprintf("%d updates from this replica's clients", len(in.Submit))
	case in.Done != nil:
		return fmt.Sprintf("a job done for request %d of %s", in.Done.ID.Seq, in.Done.ID.Origin)
	}
	return "tick"
}
