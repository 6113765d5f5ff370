package sqlite

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	lib "modernc.org/sqlite/lib"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/sys/figures"
	"github.com/primebft/prime/internal/sys/vfs"
)

const (
	// trialReserve is the free space that a trial leaves to the updates.
	trialReserve = 16 << 20
	// A trial checks the free space after so many bytes of reads and writes, or calls of the progress handler.
	spaceCheckBytes, spaceCheckCalls = 1 << 20, 1024
)

// trial is a call of TryMigration.
type trial struct {
	app.Trial
	ctx    context.Context
	cancel context.CancelCauseFunc
	done   task
	ended  time.Time // set before done is closed

	digest      []byte // of app.TrialResult
	dir         string
	free        int64 // at the start
	later       int64 // bytes of rows that the log of rows will have to append because of the change
	calls, next int64 // of interrupted; the bytes at which it checks the space again
}

// TryMigration implements [app.Migrator]. It runs the pending migrations, and the conversion for a higher protocol
// version, on a copy-on-write view of the database. It fails unless the disk has space for twice the pages that they
// write. Updates continue, and SQLite's WAL keeps all of their writes until the trial ends.
//
// The result's digest covers the scripts up to the version, and the version's budget and SQLite.
func (db *DB) TryMigration(ctx context.Context, target app.Trial) (app.TrialResult, error) {
	if target.Version < 0 || target.Version > db.NewestVersion() {
		return app.TrialResult{}, fmt.Errorf("application version %d has no migration; run the newer program",
			target.Version)
	}
	t := &trial{Trial: target, done: make(task)}
	t.ctx, t.cancel = context.WithCancelCause(ctx)
	defer t.cancel(nil)
	defer func() {
		t.ended = time.Now()
		close(t.done)
	}()
	if err := db.beginTrial(t); err != nil {
		return app.TrialResult{}, err
	}
	v, err := openView(db.path, t.interrupted)
	if err != nil {
		return app.TrialResult{}, fmt.Errorf("cannot open a view of the %s: %w", db, err)
	}
	defer v.close()
	t.dir = filepath.Dir(v.path)
	t.checkSpace(v)
	lib.Xsqlite3_progress_handler(v.tls, v.db, pricedInterval, cFunc(onProgress), v.db) // a few large rows fill a disk
	copied := &DB{rules: db.rules, migrations: db.migrations, path: v.path, conn: v.conn, version: t.Version}
	copied.rules.Log = slog.New(slog.DiscardHandler)
	v.log.limits = db.rules.logLimits
	begun := time.Now()
	err = copied.transact("BEGIN IMMEDIATE", t.run)
	if err == nil {
		err = v.exec("COMMIT")
	}
	pause := time.Since(begun)
	t.checkSpace(v)
	if err = cmp.Or(context.Cause(t.ctx), v.err, err); err != nil {
		return app.TrialResult{}, err
	}
	return app.TrialResult{Pause: pause, Stops: db.rules.engineOf(t.Version) != linkedEngine, Digest: t.digest}, nil
}

// run does what the first record of the version would do before the functions of Rules.
func (t *trial) run(a *attempt) error {
	if err := t.checkScripts(a); err != nil {
		return err
	}
	log := &a.conn.log
	missing, before := log.missingBytes(), a.state
	if err := a.prepare(app.Record{Rules: t.Rules, Time: t.Time}); err != nil {
		return err
	}
	switch failedBefore := before.applied < before.attempted && a.state.applied == before.applied; {
	case a.migrationFailure == nil:
	case failedBefore:
		return fmt.Errorf("%w; correct the data with updates; the cluster has already run this script, so an edit can "+
			"make replicas diverge: see \"Correcting a failed script\" in the documentation of package sqlite",
			a.migrationFailure)
	default:
		return fmt.Errorf("%w; correct the data with updates, or the script", a.migrationFailure)
	}
	t.digest = programDigest(a)
	t.later = max(log.missingBytes()-missing, 0)
	return log.finish(&a.state)
}

// programDigest identifies what a prepared attempt has adopted from Rules.
func programDigest(a *attempt) []byte {
	rules, steps := &a.db.rules, a.state.maxSteps
	if !a.state.rules9() { // the budget is not stored
		steps = rules.querySteps(a.version)
	}
	digest := sha256.Sum256(fmt.Appendf(nil, "%s %d %s", a.state.digest, steps, rules.engineOf(a.version)))
	return digest[:]
}

// checkScripts refuses pending scripts that would run, but not as their author means.
func (t *trial) checkScripts(a *attempt) error {
	s := a.state
	if s.attempted > t.Version {
		return nil
	}
	if feature.SQLGuarantees.In(t.Rules) { // the conversion precedes the migrations
		s.format = format2
	}
	return a.db.migrations.checkPending(s, t.Version)
}

func (db *DB) beginTrial(t *trial) error {
	db.mu.Lock()
	defer db.mu.Unlock()
	if err := db.failed(); err != nil {
		return err
	}
	if db.trial != nil && !db.trial.done.ended() {
		return errors.New("another trial is running; wait for its end")
	}
	db.trial = t
	return nil
}

// stopTrial ends a running trial. The caller holds db.mu.
func (db *DB) stopTrial() {
	if t := db.trial; t != nil {
		t.cancel(fmt.Errorf("the %s was closed or cleared during the trial", db))
		t.done.wait()
	}
}

// trialHoldsWAL reports whether a trial's read transaction, and not that of another program, explains a large WAL. The
// copy of the WAL takes a while after the trial. The caller holds db.mu.
func (db *DB) trialHoldsWAL() bool {
	t := db.trial
	return t != nil && (!t.done.ended() || time.Since(t.ended) < time.Minute)
}

// interrupted is called by the view's progress handler.
func (t *trial) interrupted(v *view) bool {
	t.calls++
	if t.dir != "" && (t.calls%spaceCheckCalls == 0 || v.written()+v.reads*pageBytes >= t.next) {
		t.checkSpace(v)
	}
	return t.ctx.Err() != nil
}

// checkSpace reports the progress, and cancels the trial if it or the real migration could fill the disk. That writes
// each page to the WAL, and also either to the file, if the page is new, or to the journal of its savepoint. Rows
// that enter the log of rows later are stored in the file and in a checkpoint.
func (t *trial) checkSpace(v *view) {
	written := v.written()
	t.next = written + v.reads*pageBytes + spaceCheckBytes
	if t.Progress != nil {
		t.Progress(written)
	}
	space, err := vfs.Space(t.dir)
	free := int64(space.Free)
	t.free = cmp.Or(t.free, free)
	switch needed := 2*(written+t.later) + trialReserve; {
	case err != nil:
		t.cancel(fmt.Errorf("cannot determine the free space: %w", err))
	case needed > t.free:
		t.cancel(fmt.Errorf("it needs more than the %s that are free in %s; free up space, or change the rows in "+
			"updates with LIMIT", figures.Bytes(int(t.free)), t.dir))
	case free < trialReserve:
		t.cancel(fmt.Errorf("it and the concurrent updates have used up the %s that were free in %s; free up space, or "+
			"reduce the load", figures.Bytes(int(t.free)), t.dir))
	}
}
