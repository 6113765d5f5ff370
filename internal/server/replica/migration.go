package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/figures"
)

// The trial of a migration can take minutes. It therefore has a queue of its own, which outlives epochs: key rotations
// neither wait for it nor cancel it. docs/spec/reconfiguration.md has the rules.

const (
	migrationWait    = 2 * time.Second  // of one request for the verdict
	migrationAbandon = 20 * time.Second // without a request
	migrationLimit   = 6 * time.Hour
	// After a trial, the next one waits for migrationRest times its duration, and for at least a second. A success
	// counts for votes for trialRest times its duration, and for at least a minute.
	migrationRest = 3
)

var errAbandoned = operator.Later("the trial of the migration was abandoned, because no command waited for it")

// migrationRequest is one request for a verdict.
type migrationRequest struct {
	app.Trial
	digest [32]byte // of the signed request or change
	vote   bool
}

// migrationTrial is one run.
type migrationTrial struct {
	migrationRequest
	begun   time.Time
	written atomic.Int64
	asked   chan struct{} // has a value after a request
	done    chan struct{}

	// These are set before done is closed.
	result      app.TrialResult
	verdict     error
	rest, valid time.Time // see migrationRest
}

// migrationTrials runs one trial at a time.
type migrationTrials struct {
	migrator app.Migrator
	queue    chan *migrationTrial
	mu       sync.Mutex
	last     *migrationTrial
}

// newMigrationTrials returns nil unless the application has an app.Migrator.
func newMigrationTrials(a app.Application) *migrationTrials {
	migrator, ok := app.DatabaseOf(a).(app.Migrator)
	if !ok {
		return nil
	}
	return &migrationTrials{migrator: migrator, queue: make(chan *migrationTrial, 1)}
}

// run carries out the trials until ctx ends.
func (m *migrationTrials) run(ctx context.Context, log *slog.Logger) {
	for m != nil {
		select {
		case <-ctx.Done():
			return
		case t := <-m.queue:
			log := log.With("application_version", t.Version, "rules", t.Rules)
			log.Info("trying a migration")
			t.run(ctx, m.migrator)
			if t.verdict != nil {
				log.Warn("the trial of a migration has failed", "error", t.verdict)
			} else {
				log.Info("the trial of a migration has succeeded", "pause", t.result.Pause)
			}
		}
	}
}

func (t *migrationTrial) run(ctx context.Context, migrator app.Migrator) {
	ctx, stop := context.WithTimeoutCause(ctx, migrationLimit, fmt.Errorf("it has not ended within %s", migrationLimit))
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for ctx.Err() == nil {
			select {
			case <-t.asked:
			case <-ctx.Done():
			case <-time.After(migrationAbandon):
				cancel(errAbandoned)
			}
		}
	}()
	trial := t.Trial
	trial.Progress = t.written.Store
	t.result, t.verdict = migrator.TryMigration(ctx, trial)
	if t.verdict != nil && ctx.Err() != nil {
		t.verdict = context.Cause(ctx)
	}
	now, work := time.Now(), time.Since(t.begun)
	t.rest, t.valid = now.Add(max(time.Second, migrationRest*work)), now.Add(max(time.Minute, trialRest*work))
	close(t.done)
}

// answers reports whether a trial's verdict, which may be outstanding, applies to a request. Another command waits for
// a new trial after a failure, because it may follow a remedy.
func (t *migrationTrial) answers(r migrationRequest) bool {
	switch {
	case t.Version != r.Version || t.Rules != r.Rules:
		return false
	case !chans.Closed(t.done):
		return true
	case t.verdict != nil:
		return t.verdict != errAbandoned && t.digest == r.digest && time.Now().Before(t.rest)
	}
	return time.Now().Before(t.rest) || r.vote && time.Now().Before(t.valid)
}

// current returns the trial that answers a request, and starts one if there is none and the replica is ready.
func (m *migrationTrials) current(r migrationRequest, ready bool) (*migrationTrial, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch t := m.last; {
	case t == nil:
	case t.answers(r):
		return t, nil
	case !chans.Closed(t.done):
		return nil, operator.Later("waiting for the trial of another change's migration")
	case time.Now().Before(t.rest):
		return nil, operator.Later(fmt.Sprintf("the next trial of a migration starts in %d s, or after a restart",
			time.Until(t.rest)/time.Second+1))
	}
	if !ready { // the application may lack its data
		return nil, operator.Later("it is not ready to try the migration; see prime status")
	}
	m.last = &migrationTrial{migrationRequest: r, begun: time.Now(), asked: make(chan struct{}, 1),
		done: make(chan struct{})}
	m.queue <- m.last
	return m.last, nil
}

// await returns the verdict, or operator.ErrLater with the progress.
func (m *migrationTrials) await(r migrationRequest, ready bool) (app.TrialResult, error) {
	t, err := m.current(r, ready)
	if err != nil {
		return app.TrialResult{}, err
	}
	chans.Wake(t.asked)
	select {
	case <-t.done:
		if t.verdict != nil && t.verdict != errAbandoned {
			return app.TrialResult{}, fmt.Errorf("the trial of the migration failed: %w", t.verdict)
		}
		return t.result, t.verdict
	case <-time.After(migrationWait):
		return app.TrialResult{}, operator.Later(fmt.Sprintf("trying the migration, for %s so far, with %s written",
			time.Since(t.begun).Round(time.Second), figures.Bytes(int(t.written.Load()))))
	}
}

// TryMigration implements operator.MigrationTrier.
func (m member) TryMigration(migration operator.Migration) (app.TrialResult, error) {
	var r migrationRequest
	until := time.Unix(0, 0)
	if s := migration.Request; s != nil {
		r.Version, r.Rules, r.digest, until = s.Version, s.Rules, s.Digest(m.cfg.Cluster.ID), time.Unix(0, s.Until)
	} else if d := migration.Change; d.Change.Cluster == m.cfg.Cluster.ID {
		r, until = requestFor(d), d.Change.Until
	}
	if !until.After(time.Unix(0, m.node.OrderedTime())) {
		return app.TrialResult{}, errors.New("the request for a trial has expired, or is for another cluster")
	}
	if err := delivery.CheckVersion(m.replica.app, r.Version, false); err != nil {
		return app.TrialResult{}, err
	}
	return m.awaitMigration(r)
}

func requestFor(d *reconfig.Document) migrationRequest {
	next := &d.Change.Next
	return migrationRequest{Trial: app.Trial{Version: next.ApplicationVersion, Rules: next.Rules}, digest: d.Digest()}
}

// checkMigration returns why the replica does not vote for a change's migration. The error may quote stored data, so
// the status must not show it.
func (m member) checkMigration(d *reconfig.Document) error {
	r := requestFor(d)
	r.vote = true
	if _, stays := m.configAfter(d); !stays {
		return nil
	}
	_, err := m.awaitMigration(r)
	return err
}

func (m member) awaitMigration(r migrationRequest) (app.TrialResult, error) {
	now := &m.cfg.Cluster
	if m.replica.migrations == nil || r.Version <= now.ApplicationVersion && r.Rules <= now.Rules {
		return app.TrialResult{}, nil
	}
	r.Time = m.node.OrderedTime()
	return m.replica.migrations.await(r, m.node.State() == node.StateRunning && m.checkWork() == nil)
}
