package sqlite

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sys/vfs"
)

// megabyteRows is a table of 4 MB.
const megabyteRows = "CREATE TABLE t (id INTEGER PRIMARY KEY, k, v); INSERT INTO t " + endless +
	"SELECT i, i, zeroblob(1000) FROM r LIMIT 4000"

// try tries version 1, and returns the bytes that the trial has written. during may be nil.
func (r replica) try(ctx context.Context, during func()) (written int64, err error) {
	_, err = r.TryMigration(ctx, app.Trial{Version: 1, Rules: 9, Progress: func(n int64) {
		if written = max(written, n); during != nil {
			during()
		}
	}})
	return written, err
}

func (r replica) expectNoTrialFiles() {
	r.t.Helper()
	if left, _ := filepath.Glob(r.path + tempInfix + "*"); len(left) > 0 {
		r.t.Errorf("the trial has left %q", left)
	}
}

func TestTrialPredictsTheMigration(t *testing.T) {
	if testing.Short() {
		t.Skip("writes many megabytes")
	}
	t.Parallel()
	for migration, want := range map[string]struct {
		failure     string
		least, most int64
	}{
		"":                               {"", 1, 40_000},
		"CREATE INDEX i ON t (k)":        {"", 30_000, 100_000},
		"UPDATE t SET v = k || v":        {"", 3_000_000, 6_000_000},
		"CREATE UNIQUE INDEX i ON t (k)": {"UNIQUE constraint failed: t.k", 0, 100_000},
		"CREATE TABLE c (p REFERENCES t); INSERT INTO c SELECT k FROM t": {"table c violates a foreign key", 0, 100_000},
	} {
		for _, rules := range []int{8, 9} {
			t.Run(fmt.Sprint(migration, rules), func(t *testing.T) {
				db := open(t, script(megabyteRows, migration))
				db.doUnder(rules, "UPDATE t SET k = 0 WHERE id IN (1, 4000)")
				before := db.dump()
				written, err := db.try(t.Context(), db.expectNoTrialFiles)
				if want.failure == "" {
					must(t, err)
				} else {
					wantError(t, err, want.failure)
				}
				if written < want.least || written > want.most {
					t.Errorf("the trial has written %d bytes, want %d to %d", written, want.least, want.most)
				}
				if !bytes.Equal(db.dump(), before) {
					t.Error("the trial has changed the database")
				}
				db.expectReport("version 0, schema 0")
				must(t, db.Version(1, 2))
				db.do("SELECT 1")
				if failed := db.Report().Schema == 0; failed != (err != nil) {
					t.Errorf("the schema is %d after a trial with the error %v", db.Report().Schema, err)
				}
			})
		}
	}
}

// Under rules 8, a replica runs a whole script, as release 1.9.0 does.
func TestTrialRefusesDownSectionUnderRules8(t *testing.T) {
	t.Parallel()
	db := open(t, script("", "-- +goose Up\nCREATE TABLE t (x);\n-- +goose Down\nDROP TABLE t;\n"))
	db.doUnder(8, "SELECT 1")
	_, err := db.TryMigration(t.Context(), app.Trial{Version: 1, Rules: 8})
	wantError(t, err, "a down section would also run")
	_, err = db.try(t.Context(), nil)
	must(t, err)
}

func TestTrialCoversTheSwitchToRules9(t *testing.T) {
	t.Parallel()
	db := open(t, script(megabyteRows))
	db.doUnder(8, "SELECT 1")
	before := db.dump()
	for rules, converts := range map[int]bool{8: false, 9: true} {
		var written int64
		_, err := db.TryMigration(t.Context(), app.Trial{Rules: rules, Progress: func(n int64) { written = n }})
		if must(t, err); (written > 0) != converts {
			t.Errorf("the trial of rules %d has written %d bytes", rules, written)
		}
	}
	db.doUnder(8, "SELECT 1")
	if !bytes.Equal(db.dump(), before) {
		t.Error("the trial has changed the database")
	}
	_, err := db.TryMigration(t.Context(), app.Trial{Version: 1})
	wantError(t, err, "application version 1 has no migration")
}

// The updates run within the trial's callback, so one that waited for the trial would never return.
func TestUpdatesContinueDuringTrial(t *testing.T) {
	t.Parallel()
	db := open(t, script(megabyteRows, "CREATE UNIQUE INDEX i ON t (k)"))
	db.do("SELECT 1")
	db.maxWAL = 20
	updates := 0
	_, err := db.try(t.Context(), func() {
		for range 20 {
			updates++
			db.expect("10", fmt.Sprintf("exec UPDATE t SET k = -1 WHERE id %% 400 = %d", updates%400))
		}
		db.dump()
		_, err := db.try(t.Context(), nil)
		wantError(t, err, "another trial is running")
	})
	must(t, err) // it does not see the new duplicates
	if db.wal.held < 10*db.maxWAL {
		t.Fatalf("the trial has held only %d pages of the WAL after %d updates", db.wal.held, updates)
	}
	db.expectReport("version 0, schema 0") // no warning about a reader

	s, err := db.Snapshot() // as for the vote; the WAL of the trial must not make updates wait for it
	must(t, err)
	db.expect("1", "exec UPDATE t SET k = -2 WHERE id = 2")
	s.Release()
}

func TestTrialEnds(t *testing.T) {
	t.Parallel()
	rules := script("CREATE TABLE t (x)", "CREATE TABLE n AS "+endless+"SELECT count(*) AS n FROM t CROSS JOIN r")
	for name, end := range map[string]func(replica, context.CancelFunc) error{
		"context canceled":  func(_ replica, cancel context.CancelFunc) error { cancel(); return nil },
		"cleared":           func(db replica, _ context.CancelFunc) error { return db.Clear() },
		"closed or cleared": func(db replica, _ context.CancelFunc) error { return db.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			db := open(t, rules)
			db.do("INSERT INTO t VALUES (1)")
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			calls, ended := 0, make(chan error, 1)
			_, err := db.try(ctx, func() {
				if calls++; calls == 3 {
					go func() { ended <- end(db, cancel) }()
				}
			})
			wantError(t, err, name)
			must(t, <-ended)
			db.expectNoTrialFiles()
			if failure := db.failed(); failure != nil && !errors.Is(failure, os.ErrClosed) {
				t.Errorf("the trial has failed the database: %v", failure)
			}
		})
	}
}

// smallDisk reports the free space that a test sets.
type smallDisk struct {
	vfs.FS
	free *uint64
}

func (d smallDisk) Space(string) (vfs.Capacity, error) { return vfs.Capacity{Free: *d.free}, nil }

func TestTrialNeedsTwiceItsWrites(t *testing.T) {
	if testing.Short() {
		t.Skip("writes many megabytes")
	}
	t.Parallel()
	db := open(t, script(megabyteRows, "UPDATE t SET v = zeroblob(5000)"))
	db.do("SELECT 1")
	all, err := db.try(t.Context(), nil)
	must(t, err)
	var free uint64
	defer vfs.Mount(filepath.Dir(db.path), smallDisk{vfs.OS{}, &free})()

	free = uint64(2*all + trialReserve)
	_, err = db.try(t.Context(), nil)
	must(t, err)
	free--
	_, err = db.try(t.Context(), nil)
	wantError(t, err, "that are free in "+filepath.Dir(db.path))

	free = trialReserve + 2<<20
	written, err := db.try(t.Context(), nil)
	if wantError(t, err, "free up space"); written > 3<<20 {
		t.Errorf("the trial has written %d of %d bytes before it stopped", written, all)
	}

	free = 1 << 30
	calls := 0
	_, err = db.try(t.Context(), func() {
		if calls++; calls == 3 {
			free = trialReserve - 1
		}
	})
	wantError(t, err, "concurrent updates have used up")
	db.expect("4000", "SELECT count(*) FROM t")
}

func TestMigrationsAreLogged(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	rules := script("CREATE TABLE t (x)", "CREATE INDEX i ON t (x)", "CREATE UNIQUE INDEX u ON t (x)")
	rules.Log = slog.New(slog.NewTextHandler(&log, nil))
	db := open(t, rules)
	db.doUnder(8, "INSERT INTO t VALUES (1), (1)")
	must(t, db.Version(2, 2))
	log.Reset()
	_, err := db.try(t.Context(), nil)
	must(t, err)
	db.do("SELECT 1", "SELECT 2")
	var got []string
	for line := range strings.Lines(log.String()) {
		_, line, _ = strings.Cut(line, "sqlite: ")
		if text, _, timed := strings.Cut(line, " duration="); timed {
			line = text + " timed\n"
		}
		got = append(got, line)
	}
	want := `converting the database to rules 9"
converted the database to rules 9" timed
running a migration" migration=1
finished a migration" migration=1 timed
running a migration" migration=2
a migration failed, and changed nothing; correct the data with updates, and raise the application version to try ` +
		"again\" migration=2 timed\n"
	if strings.Join(got, "") != want {
		t.Errorf("the log is\n%s", &log)
	}
}

func TestMigrationChecksTheKeysOfInvolvedTables(t *testing.T) {
	t.Parallel()
	const schema = `CREATE TABLE Parent (id INTEGER PRIMARY KEY); CREATE TABLE spare (id INTEGER PRIMARY KEY);
		CREATE TABLE child (id INTEGER PRIMARY KEY, p REFERENCES pARENT ON DELETE CASCADE);
		CREATE TABLE grandchild (c REFERENCES child); CREATE TABLE other (x);
		CREATE TRIGGER tidy AFTER DELETE ON other BEGIN DELETE FROM parent; END;
		CREATE TABLE old (id INTEGER PRIMARY KEY); CREATE TABLE orphan (o REFERENCES old)`
	for migration, passes := range map[string]bool{
		"INSERT INTO parent VALUES (2); CREATE TABLE n (o REFERENCES old)":             true,
		"CREATE INDEX i ON orphan (o)":                                                 true,
		"DELETE FROM old":                                                              false,
		"DELETE FROM PARENT":                                                           false,
		"UPDATE child SET p = 2":                                                       false,
		"INSERT INTO child SELECT 2, 2 FROM other":                                     false,
		"DELETE FROM other":                                                            false,
		"ALTER TABLE other ADD COLUMN p DEFAULT 2 REFERENCES parent":                   false,
		"DROP TABLE parent; CREATE TABLE Parent (id INTEGER PRIMARY KEY)":              false,
		"PRAGMA foreign_keys = ON; PRAGMA defer_foreign_keys = ON; DELETE FROM parent": false,
		"PRAGMA legacy_alter_table = ON; ALTER TABLE parent RENAME TO x; ALTER TABLE spare RENAME TO parent": false,
	} {
		for _, rules := range []int{8, 9} {
			db := open(t, script(schema, migration))
			db.doUnder(rules, "INSERT INTO parent VALUES (1)", "INSERT INTO child VALUES (1, 1)",
				"INSERT INTO grandchild VALUES (1)", "INSERT INTO other VALUES (1)")
			// This violation shows whether a migration scans the table.
			must(t, db.conn.exec("PRAGMA foreign_keys = OFF"))
			db.doUnder(rules, "INSERT INTO orphan VALUES (1)")
			must(t, db.conn.exec("PRAGMA foreign_keys = ON"))
			must(t, db.Version(1, 2))
			db.doUnder(rules, "SELECT 1")
			if got := db.Report().Schema == 1; got != (passes && rules == 9) {
				t.Errorf("%s: under rules %d, success is %t", migration, rules, got)
			}
		}
	}
}
