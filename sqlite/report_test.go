package sqlite

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/vtime"
)

// expectReport compares the version, the schema and the kinds of the warnings.
func (r replica) expectReport(want string) {
	r.t.Helper()
	report := r.Report()
	got := fmt.Sprintf("version %d, schema %d", report.Version, report.Schema)
	for _, w := range report.Warnings {
		got += ", " + w.Kind
	}
	if got != want {
		r.t.Errorf("the report has %q, want %q", got, want)
	}
	pages, err := r.conn.rows("PRAGMA page_count")
	if must(r.t, err); report.Bytes != 4096*pages[0][0].(int64) {
		r.t.Errorf("the report has %d bytes, and the database %d pages", report.Bytes, pages[0][0])
	}
}

func TestMigrationWarningFollowsTheState(t *testing.T) {
	db := open(t, script("CREATE TABLE t (x)", "CREATE UNIQUE INDEX i ON t (x)", ""))
	db.expectReport("version -1, schema -1")
	db.do("INSERT INTO t VALUES ('secret'), ('secret'), (zeroblob(100000))")
	db.expectReport("version 0, schema 0")
	must(t, db.Version(1, 2))
	db.do("SELECT 1")
	const failed = "version 1, schema 0, migration"
	db.expectReport(failed)
	if text := db.Report().Warnings[0].Text; !strings.HasPrefix(text, "migration 1 has failed") {
		t.Errorf("the warning is %q", text)
	}
	db = db.restart()
	db.expectReport(failed)

	restored := open(t, db.rules)
	must(t, restored.Restore(bytes.NewReader(db.dump())))
	restored.expectReport(failed)
	must(t, restored.Clear())
	restored.expectReport("version -1, schema -1")

	db.do("DELETE FROM t WHERE rowid = 1")
	must(t, db.Version(2, 3))
	db.do("SELECT 1")
	db.expectReport("version 2, schema 2")
}

func TestAdvanceWarningLastsUntilItSucceeds(t *testing.T) {
	rules := script("CREATE TABLE t (x)")
	rules.Advance = func(tx *Tx, _ int64) error {
		var x string
		if tx.QueryRow("SELECT x FROM t").Scan(&x) != nil {
			return nil
		} else if x == "reject" {
			return Reject(nil)
		}
		return fmt.Errorf("cannot expire %s", x)
	}
	db := open(t, rules)
	db.do("INSERT INTO t VALUES ('secret')", "SELECT 1")
	db.expectReport("version 0, schema 0, advance")
	if text := db.Report().Warnings[0].Text; strings.Contains(text, "secret") {
		t.Errorf("the warning quotes the data: %s", text)
	}
	db.do("UPDATE t SET x = 'reject'", "SELECT 1")
	db.expectReport("version 0, schema 0")
}

func TestReportDoesNotWaitForApply(t *testing.T) {
	var db replica
	var during app.Report
	rules := script("")
	rules.Execute = func(*Tx, app.Record) ([]byte, error) {
		db.warn(warnReader, "text")
		during = db.Report()
		return nil, nil
	}
	db = open(t, rules)
	db.do("update")
	if len(during.Warnings) != 1 || during.Warnings[0] != (app.Warning{Kind: "reader", Text: "text"}) {
		t.Errorf("the warnings during Apply are %v", during.Warnings)
	}
}

func TestWarningOfEventExpires(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		db := open(t, script(""))
		for range 2 {
			db.warnOfEvent(warnPanic, "text")
			vtime.Elapse(eventShown - time.Second)
			db.expectReport("version -1, schema -1, panic")
		}
		vtime.Elapse(time.Second)
		db.expectReport("version -1, schema -1")
	})
}
