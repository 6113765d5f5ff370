package sqlite

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/primebft/prime/app"
)

// maxMaxSteps is far beyond any useful budget, and keeps the arithmetic from overflowing.
const maxMaxSteps = 1 << 56

// maxStepsOf returns the program's MaxSteps for an application version. 0 stands for the default.
func (r *Rules) maxStepsOf(version int) int64 {
	steps, until := r.MaxSteps, math.MaxInt
	for last, earlier := range r.EarlierSteps {
		if version <= last && last <= until {
			steps, until = earlier, last
		}
	}
	return min(steps, maxMaxSteps)
}

// updateSteps returns the budget that a database adopts with an application version.
func (r *Rules) updateSteps(version int) int64 {
	return cmp.Or(r.maxStepsOf(version), defaultUpdateSteps)
}

// querySteps returns the budget of a query that is not ordered, and of every call under the rules before 9.
func (r *Rules) querySteps(version int) int64 {
	return cmp.Or(r.maxStepsOf(version), defaultQuerySteps)
}

// convertedSteps returns the budget of a database from its switch to rules 9 until its next application version. It is
// generous, because the same call counts more steps than before.
func (r *Rules) convertedSteps(version int) int64 {
	const factor, most = 100, 1_000_000_000
	return factor * min(r.querySteps(version), most/factor)
}

// checkBudget warns while the stored budget is not the program's.
func (db *DB) checkBudget(s state) {
	version := s.attempted - 1
	switch {
	case !s.rules9(), s.maxSteps == db.rules.updateSteps(version):
		db.resolve(warnOldBudget)
	case s.maxSteps == db.rules.convertedSteps(version):
		db.warn(warnOldBudget, fmt.Sprintf("an update may take %d steps, because the database has not had a new "+
			"application version since the switch to rules = 9; append a migration, which may be empty, and raise "+
			"the application version", s.maxSteps))
	default:
		db.warn(warnOldBudget, fmt.Sprintf("application version %d has a budget of %d steps, but this program would "+
			"replay its start with another; add %[1]d: %[2]d to Rules.EarlierSteps, and raise the application version "+
			"to adopt Rules.MaxSteps", version, s.maxSteps))
	}
}

// request is an update, a query, or the start of an ordinal. Its calls share one budget.
type request struct {
	client     [32]byte
	budget     int64
	steps      int64 // that are left of it
	nextBudget int64 // that it would have in the program's newest version; 0 if it is not ordered
}

func (r *request) ordered() bool { return r.nextBudget > 0 }

func (a *attempt) unorderedRequest(client [32]byte) *request {
	budget := a.db.rules.querySteps(a.version)
	if a.db.views.enabled() { // also for the rare query that precedes a migration, so that its answer is the same
		budget = max(a.db.rules.maxStepsOf(a.version), viewSteps)
	}
	return &request{client: client, budget: budget}
}

// orderedRequest returns the request of an update, or of Advance if r is no update.
func (a *attempt) orderedRequest(r app.Record) *request {
	rules := &a.db.rules
	if !a.state.rules9() {
		return &request{client: r.Client, budget: rules.querySteps(a.version), nextBudget: math.MaxInt64}
	}
	budget := func(maxSteps int64) int64 {
		if !r.Update() {
			return advanceFactor * maxSteps
		}
		return maxSteps + stepsPerPayloadByte*int64(len(r.Payload))
	}
	now := budget(a.state.maxSteps)
	return &request{client: r.Client, budget: now, steps: now, nextBudget: budget(rules.updateSteps(math.MaxInt))}
}

// pausePerStep is ten times the most that a step takes.
const pausePerStep = 2500 * time.Nanosecond

// maxPausedSteps keeps the pause below three hours.
const maxPausedSteps = 4_000_000_000

// advance calls Rules.Advance. After an expensive failure, which would probably recur in each ordinal, it pauses.
func (a *attempt) advance(now int64) error {
	r := a.orderedRequest(app.Record{})
	pause := func(steps int64) int64 { return min(steps, maxPausedSteps) * int64(pausePerStep) }
	// A reset can turn the time back, and a new version can lower the budget.
	if now < a.state.advanceAt && now >= a.state.advanceAt-pause(r.budget) {
		a.db.warn(warnAdvance, advanceFails) // the failure may precede a restart or a restore
		return nil
	}
	failure, err := a.call(r, "Advance", writable, func(tx *Tx) error { return a.db.rules.Advance(tx, now) })
	if err != nil {
		return err
	}
	a.db.noteAdvance(failure)
	used, expensive := min(r.budget-r.steps, r.budget), min(r.budget, inMemorySteps)/16
	if failure != nil && a.state.rules9() && used > expensive {
		a.state.advanceAt = now + pause(used)
	}
	return nil
}

// call runs a function of Rules.
func (a *attempt) call(r *request, name string, access access, f func(*Tx) error) (failure, err error) {
	db, c := a.db, a.conn
	if !a.state.rules9() || !r.ordered() {
		r.steps = r.budget
	}
	tx := &Tx{Version: a.version, Schema: a.state.applied - 1, db: db, conn: c, access: access}
	tx.meter = meter{steps: r.steps, inMemory: a.state.rules9() && r.budget <= inMemorySteps}
	start := time.Now()
	failure, err = a.isolate(func() (saved bool, failure error) {
		defer func() { // also after a panic
			saved = tx.end()
			if local(tx.failure) {
				_ = recover() // a panic that follows a local error is local, too
			}
			if failure == nil || local(tx.failure) {
				failure = tx.failure
			}
		}()
		defer a.recoverPanic(r, name, &failure)
		failure = f(tx)
		if tx.scanPanic != nil {
			panic(scannerPanic{tx.scanPanic})
		}
		return false, failure
	})
	if err != nil {
		return nil, err
	}
	if failure != nil {
		c.catalog.undo(0)
		c.log.discard()
	}
	c.catalog.keep()
	if err := c.log.record(); err != nil {
		return nil, err
	}
	r.steps = tx.steps
	a.logCost(r, name, tx, time.Since(start))
	if _, intended := errors.AsType[*rejection](failure); failure != nil && !intended {
		db.logFailure(name, tx, failure)
	}
	return failure, nil
}

// recoverPanic turns the panic of a function of Rules into its failure. That of an unordered query continues without
// its value, so that the replica reports it to the client. The caller must defer it.
func (a *attempt) recoverPanic(r *request, name string, failure *error) {
	if a.conn.running != nil { // a panic within SQLite is not the rule's, and leaves the connection unusable
		return
	}
	p := recover()
	if p == nil {
		return
	}
	*failure = panicError(p)
	if !r.ordered() {
		a.db.rules.Log.Debug("sqlite: the whole panic, which may quote data", "function", name, "error", *failure)
		what, _, _ := strings.Cut(describeFailure(*failure), "\n") // the replica logs the stack
		panic(strings.TrimPrefix(what, "panic: "))
	}
	a.db.warnOfEvent(warnPanic, "the application's function "+name+" has panicked, and the call was rejected; see "+
		"the log, and correct the program with a new application version")
}
