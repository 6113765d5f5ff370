package replica

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/internal/sys/lastrun"
)

// A replica in a restart loop works for a moment after each start. It therefore inherits the failure of its previous
// run from the data directory, and is not ready until it has got past the point of that failure.

const (
	// recoveryPoll is how often a replica with an inherited failure checks its progress.
	recoveryPoll = 50 * time.Millisecond
	// relapseTime is the length of a run below which a second failure counts as a restart loop.
	relapseTime = 30 * time.Second
	// A replica with a quorum waits this long for an ordinal that the cluster has not executed. A view change may have
	// discarded a proposed one, and a rollback or a damaged file may have made a recorded one wrong.
	proposedPatience, recordedPatience = 5 * time.Second, 30 * time.Second
)

// lastFailure is a failure of an earlier run, and the progress of this run towards it.
type lastFailure struct {
	lastrun.Failure
	overcome atomic.Bool

	// Owned by watchRecovery.
	target      uint64    // the ordinal that the application must apply; 0 until the replica runs
	quorumSince time.Time // zero without a quorum
}

// pending reports whether the replica has yet to get past the failure. f may be nil.
func (f *lastFailure) pending() bool { return f != nil && !f.overcome.Load() }

// passedBy reports whether a status shows that the replica has got past the failure, in a run that began at start.
func (f *lastFailure) passedBy(s *node.Status, start, now time.Time) bool {
	running := s.State == node.StateRunning
	if !running || node.Voting(s) < s.Ages.Quorum {
		f.quorumSince = time.Time{}
	} else if f.quorumSince.IsZero() {
		f.quorumSince = now
	}
	if !running {
		return false
	}
	patience := proposedPatience
	if f.Epoch == s.Epoch {
		f.target, patience = f.Ordinal, recordedPatience
	} else if f.target == 0 { // the log has a proposal before the application gets its records
		f.target = max(s.Proposed, s.Executed)
	}
	target := f.target
	if !f.quorumSince.IsZero() && now.Sub(f.quorumSince) >= patience {
		target = min(target, max(s.Executed, s.CatchUp.Target))
	}
	return s.Application.Ordinal >= target && !s.Work.Restoring && now.Sub(start) >= f.Probation
}

// describe returns the text of the health warning. The cause is last, because an application's text is cut off there.
func (f *lastFailure) describe() string {
	goal := "the application has applied the records that were in progress"
	if f.Ordinal != 0 {
		goal = fmt.Sprintf("the application has applied ordinal %d", f.Ordinal)
	}
	if f.Probation > 0 {
		goal += fmt.Sprintf(", and the replica has run for %.0f s", f.Probation.Seconds())
	}
	return fmt.Sprintf("the replica has restarted after a failure, and is unhealthy until %s: %s", goal, f.Cause)
}

// nextProbation returns the probation after another failure, in a run that has lasted for some time. f may be nil.
func (f *lastFailure) nextProbation(lasted time.Duration) time.Duration {
	if f == nil || f.Cause == "" {
		return 0
	}
	relapsed := !f.pending() && lasted < relapseTime
	if relapsed || f.pending() && f.Probation > 0 {
		return max(f.Probation, lasted*3/2+time.Second)
	}
	return 0
}

// inheritFailure takes over the failure of the previous run, before the replica's first status.
func (r *Replica) inheritFailure() {
	f := r.opening.last.Failure()
	if f == nil {
		return
	}
	r.lastFailure = &lastFailure{Failure: *f}
	if f.Cause != "" {
		r.opening.lacks.Begin(health.Restart, r.lastFailure.describe())
	}
}

// watchRecovery returns when the replica has got past its inherited failure, or stops.
func (r *Replica) watchRecovery() {
	o, f, start := r.opening, r.lastFailure, time.Now()
	if f == nil {
		return
	}
	for {
		s := r.epoch.Load().node.Status()
		if f.passedBy(&s, start, time.Now()) {
			break
		}
		if chans.Sleep(r.ctx, recoveryPoll) != nil {
			return
		}
	}
	f.overcome.Store(true)
	o.lacks.End(health.Restart)
	if err := o.last.Recovered(); err != nil {
		o.Log.Warn("cannot record that this replica has recovered; its next start checks that again", "error", err)
	}
}

// noteFailure leaves the error of this run to the next one, if a restart may repeat it. t is the last epoch.
func (r *Replica) noteFailure(t *epochRuntime) {
	err := r.Err()
	if !errors.Is(err, node.ErrCrashed) && !errors.Is(err, node.ErrStorage) {
		err = r.appFailure
	}
	if err == nil {
		return
	}
	f := lastrun.Failure{Cause: fsutil.DescribeFull(err, t.cfg.Dir), Epoch: t.cfg.Cluster.Epoch,
		Ordinal: t.node.Progress().Executed, Probation: r.lastFailure.nextProbation(r.opening.last.Age())}
	if last := r.lastFailure; last.pending() && last.Epoch == f.Epoch { // this run may have failed earlier
		f.Ordinal = max(f.Ordinal, last.Ordinal)
	}
	r.opening.last.Fail(f)
}

// unfinished is appsocket.Server.Unfinished; zero for an embedded application.
func (r *Replica) unfinished() (until app.Position, since time.Time) {
	process, ok := r.app.(interface {
		Unfinished() (app.Position, time.Time)
	})
	if !ok {
		return until, since
	}
	return process.Unfinished()
}

// interrupted reports whether the replica or its application has ended during records that are still not applied.
func (r *Replica) interrupted() bool {
	until, _ := r.unfinished()
	return r.lastFailure.pending() || until != app.Position{}
}

// addApplicationLoop adds a warning if a separate application keeps disconnecting at the same records.
func (r *Replica) addApplicationLoop(s *node.Status) {
	until, since := r.unfinished()
	if since.IsZero() || slices.ContainsFunc(s.Troubles, func(t health.Trouble) bool { return t.Name == health.Restart }) {
		return
	}
	s.Troubles = append(s.Troubles, health.Trouble{Name: health.Restart, Since: since, Text: fmt.Sprintf(
		"the application's process has disconnected repeatedly before completing ordinal %d; see its log, and "+
			`"An update stops every application" in docs/operate/recover-cluster.md`, until.Ordinal)})
}
