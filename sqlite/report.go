package sqlite

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/app"
)

// warningKind is an app.Warning's Kind. Alerts use it, so it never changes once it is released.
type warningKind string

const (
	warnMigration  warningKind = "migration"   // the schema is behind the application version
	warnAdvance    warningKind = "advance"     // the last call of Rules.Advance has failed
	warnPanic      warningKind = "panic"       // a function of Rules has panicked
	warnOldBudget  warningKind = "old-budget"  // a converted database has yet to adopt the program's budget
	warnOverBudget warningKind = "over-budget" // the program's budget would have rejected a call
	warnLargeValue warningKind = "large-value" // a stored value has multiplied the cost of a call that failed
	warnReader     warningKind = "reader"      // another program's read transaction lets the WAL grow
	warnRestore    warningKind = "restore"     // a restored table differs from its recorded size
)

// eventShown is how long a warning about a single event lasts.
const eventShown = 15 * time.Minute

// report is the data of Report. It has its own lock, because Apply holds DB.mu.
type report struct {
	mu                 sync.Mutex
	applied, attempted int // as in state
	bytes              int64
	conversion         app.Progress
	warnings           map[warningKind]warning
}

type warning struct {
	text  string
	until time.Time // zero if it lasts until resolve
}

// warn raises a health warning until resolve. Any goroutine may call it. The text is public: see app.Warning.
func (db *DB) warn(kind warningKind, text string) { db.report.set(kind, warning{text: text}) }

// warnOfEvent is like warn, but the warning ends eventShown after the last call.
func (db *DB) warnOfEvent(kind warningKind, text string) {
	db.report.set(kind, warning{text, time.Now().Add(eventShown)})
}

func (r *report) set(kind warningKind, w warning) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.warnings == nil {
		r.warnings = map[warningKind]warning{}
	}
	r.warnings[kind] = w
}

// resolve clears a health warning, if it is raised.
func (db *DB) resolve(kind warningKind) {
	db.report.mu.Lock()
	defer db.report.mu.Unlock()
	delete(db.report.warnings, kind)
}

// publish updates the position, the figures and the warnings that follow from the committed state s. It is called after
// each batch, and after Open, Clear and Restore, so those warnings need no storage of their own.
func (db *DB) publish(s state) {
	db.position = slices.Clone(s.position)
	if s.applied < s.attempted {
		db.warn(warnMigration, fmt.Sprintf("migration %d has failed and changed nothing, so application version %d "+
			"runs on the previous schema; see the log, correct the data with updates, and raise the application "+
			"version to try again", s.applied, s.attempted-1))
	} else {
		db.resolve(warnMigration)
	}
	db.checkBudget(s)
	r, conversion := &db.report, db.conn.log.progress()
	switch was, is := r.conversion.Total > 0, conversion.Total > 0; { // only a holder of db.mu writes it
	case is && !was:
		db.rules.Log.Info("sqlite: converting rows for incremental snapshots", "bytes", conversion.Total-conversion.Done)
	case was && !is && s.format == format3:
		db.rules.Log.Info("sqlite: converted all rows for incremental snapshots")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.applied, r.attempted, r.bytes, r.conversion = s.applied, s.attempted, db.conn.size(), conversion
}

// publishStored is publish for the stored state.
func (db *DB) publishStored() error {
	s, err := db.conn.state()
	if err == nil && s.format == format3 {
		err = db.conn.useState(s)
	}
	if err == nil {
		db.publish(s)
	}
	return err
}

// noteAdvance reports the outcome of Rules.Advance, which has no client to see its error.
func (db *DB) noteAdvance(failure error) {
	if _, intended := errors.AsType[*rejection](failure); failure == nil || intended {
		db.resolve(warnAdvance)
		return
	}
	db.warn(warnAdvance, advanceFails)
}

const advanceFails = "the application's function Advance fails and changes nothing, so its scheduled work, such as " +
	"expiry, is not done; see the log, and correct the data with updates or the program with a new version"

// size returns the bytes of the database as of the connection's last transaction. PRAGMA page_count would be compiled
// again for each batch.
func (c *conn) size() int64 {
	tree := c.sharedTree()
	return int64(tree.FnPage) * int64(tree.FpageSize)
}

// Report implements [app.Reporter].
func (db *DB) Report() app.Report {
	r := &db.report
	r.mu.Lock()
	defer r.mu.Unlock()
	report := app.Report{Version: r.attempted - 1, Schema: r.applied - 1, Bytes: r.bytes, Conversion: r.conversion}
	for kind, w := range r.warnings {
		if w.until.IsZero() || time.Now().Before(w.until) {
			report.Warnings = append(report.Warnings, app.Warning{Kind: string(kind), Text: w.text})
		}
	}
	slices.SortFunc(report.Warnings, func(a, b app.Warning) int { return cmp.Compare(a.Kind, b.Kind) })
	return report
}
