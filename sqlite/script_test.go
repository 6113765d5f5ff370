package sqlite

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
)

// migrated returns a database that has had an update in version 0, and is about to run the other migrations.
func migrated(t *testing.T, update string, migrations ...string) replica {
	t.Helper()
	db := open(t, script(migrations...))
	if result := db.do(update); strings.Contains(result, "error") {
		t.Fatal(result)
	}
	must(t, db.Version(len(migrations)-1, 1))
	return db
}

func TestDownSectionDoesNotRun(t *testing.T) {
	t.Parallel()
	const (
		create = "CREATE TABLE emails AS SELECT name, email FROM members"
		drop   = "ALTER TABLE members DROP COLUMN email"
		down   = "ALTER TABLE members ADD COLUMN email TEXT;\nDROP TABLE emails;\n"
	)
	for _, migration := range []string{
		"-- +goose Up\n" + create + ";\n" + drop + ";\n\n-- +goose Down\n" + down,
		"\ufeff--+goose up\r\n" + create + ";\r\n" + drop + ";\r\n  -- +goose DOWN \r\n" + down,
		"-- +goose NO TRANSACTION\n-- +goose Up\n-- +goose StatementBegin\n" + create + "\n-- +goose StatementEnd\n" +
			drop + "\n-- +goose Down\nIt can't be undone.",
		"-- migrate:up transaction:false\n" + create + "\n-- migrate:down transaction:false\n" + down + "it's\n" +
			"-- migrate:up\n" + drop + ";\n-- migrate:down\n" + down,
		"-- +migrate Down\n" + down + "-- +migrate Up notransaction\n" + create + ";\n" + drop,
		"SELECT '\n-- +goose Down\n';\n-- migrate down to one column\n" + create + ";\n" + drop + ";\n-- Down\n-- DROP",
	} {
		db := migrated(t, "INSERT INTO members VALUES ('a', 'a@example.com')", "CREATE TABLE members (name, email)",
			migration)
		db.expect("'a@example.com' | name", "SELECT email FROM emails", "columns SELECT * FROM members")
	}
}

func TestWrappedMigrationIsAcceptedOrExplained(t *testing.T) {
	t.Parallel()
	const body = "CREATE TABLE u (x);\nCREATE TRIGGER r AFTER INSERT ON u BEGIN\n" +
		"INSERT INTO t (x) VALUES (CASE WHEN 1 THEN 7 END); END;\nINSERT INTO u VALUES (1);\n"
	for _, wrapper := range []string{
		"-- Create the table\n\nBEGIN;\n%sCOMMIT;\n",
		"PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n%sPRAGMA main.foreign_key_check;\nCOMMIT;\nPRAGMA foreign_keys=ON",
		"begin immediate; end transaction;; BEGIN EXCLUSIVE TRANSACTION a; %s END",
		"COMMIT; PRAGMA foreign_keys('off'); BEGIN; %s COMMIT; PRAGMA \"foreign_keys\" = 1; BEGIN;",
		"PRAGMA journal_mode = WAL; PRAGMA cache_size = -2000; PRAGMA encoding = 'UTF-8'; PRAGMA user_version = 7; " +
			"PRAGMA defer_foreign_keys = ON; %s PRAGMA foreign_key_check(\"u\"); PRAGMA foreign_keys;",
	} {
		db := migrated(t, "SELECT 1", oneTable, fmt.Sprintf(wrapper, body))
		db.expect("7", "SELECT x FROM t")
		db.restart().expect("1", "SELECT x FROM u")
	}
	db := migrated(t, "INSERT INTO t VALUES (1, 1)", oneTable,
		"BEGIN; CREATE TABLE u (x); COMMIT; BEGIN; INSERT INTO t VALUES (2, 1); COMMIT")
	db.expect("error: no such table: u", "SELECT * FROM u")
}

func TestForeignKeysInMigration(t *testing.T) {
	t.Parallel()
	const (
		on      = "PRAGMA foreign_keys = ON; "
		remove  = "DELETE FROM t WHERE id = 1; "
		rebuild = "CREATE TABLE n (id INTEGER PRIMARY KEY, x); INSERT INTO n SELECT * FROM t; DROP TABLE t; " +
			"ALTER TABLE n RENAME TO t; "
		failed = "1;2 | 1;2"
	)
	for migration, want := range map[string]string{
		on + remove:                              "2 | 2",
		"BEGIN; " + on + remove + "COMMIT":       "2 | 2",
		on + "UPDATE t SET id = id + 10":         "11;12 | 11;12",
		on + rebuild + remove:                    "2 | 2",
		remove:                                   failed,
		on + "INSERT INTO child SELECT 9 FROM t": failed,
		on + remove + "PRAGMA foreign_keys = OFF; DELETE FROM t":                                  failed,
		on + "INSERT INTO child VALUES (3); PRAGMA foreign_keys = 0; INSERT INTO t VALUES (3, 3)": "1;2;3 | 1;2;3",
		"PRAGMA legacy_alter_table = ON; ALTER TABLE t RENAME TO old; " + oneTable +
			"; INSERT INTO t SELECT * FROM old; DROP TABLE old; " + on + remove: "2 | 2",
	} {
		db := migrated(t, "INSERT INTO t VALUES (1, 1), (2, 2); INSERT INTO child VALUES (1), (2)",
			oneTable+"; CREATE TABLE child (id REFERENCES t ON DELETE CASCADE ON UPDATE CASCADE)", migration)
		got := db.do("SELECT id FROM t ORDER BY id", "SELECT id FROM child ORDER BY id", "INSERT INTO child VALUES (99)")
		if want += " | error: FOREIGN KEY constraint failed"; got != want {
			t.Errorf("%s:\n got %s\nwant %s", migration, got, want)
		}
	}
}

func TestCascadeInMigrationIsChecked(t *testing.T) {
	t.Parallel()
	db := migrated(t, "INSERT INTO t VALUES (1, 1); INSERT INTO child VALUES (1); INSERT INTO grandchild VALUES (1)",
		oneTable+`; CREATE TABLE child (id PRIMARY KEY REFERENCES t ON DELETE CASCADE);
		CREATE TABLE grandchild (id REFERENCES child ON DELETE RESTRICT)`, "PRAGMA foreign_keys = ON; DELETE FROM t")
	db.expect("1 | 1", "SELECT id FROM t", "SELECT id FROM child")
}

func TestPragmaEndsWithItsMigration(t *testing.T) {
	t.Parallel()
	db := migrated(t, "SELECT 1", oneTable+"; CREATE TABLE child (id REFERENCES t)", "PRAGMA legacy_alter_table = ON",
		"ALTER TABLE t RENAME TO u")
	db.expect("2", "exec INSERT INTO u VALUES (1, 1); INSERT INTO child VALUES (1)")
}

func TestReplacedTableKeepsItsCounter(t *testing.T) {
	t.Parallel()
	const (
		columns = " (id INTEGER PRIMARY KEY AUTOINCREMENT, x); "
		rebuild = "CREATE TABLE n" + columns + "INSERT INTO n SELECT * FROM t; DROP TABLE t; ALTER TABLE n RENAME TO t; "
		aside   = "ALTER TABLE t RENAME TO old; CREATE TABLE T" + columns + "INSERT INTO t SELECT * FROM old; "
		empty   = "DROP TABLE t; CREATE TABLE t" + columns
	)
	for migration, want := range map[string]string{
		rebuild:                                  "1;2;4",
		rebuild + "INSERT INTO t (x) VALUES (0)": "1;2;4;5",
		rebuild + "INSERT INTO t VALUES (8, 0)":  "1;2;8;9",
		aside + "DROP TABLE old":                 "1;2;4",
		empty:                                    "4",
		empty + "INSERT INTO t (x) VALUES (0); INSERT INTO t (x) VALUES (0)":         "1;2;4",
		"DROP TABLE t; CREATE TABLE t (id INTEGER PRIMARY KEY, x /*AUTOINCREMENT*/)": "1",
	} {
		db := migrated(t, "INSERT INTO t (x) VALUES (1), (2), (3); DELETE FROM t WHERE id = 3", "CREATE TABLE t"+columns,
			migration)
		db.do("SELECT 1")
		restored := open(t, db.rules)
		must(t, restored.Restore(bytes.NewReader(db.dump())))
		for _, db := range []replica{db, restored} {
			if got := db.do("INSERT INTO t (x) VALUES (0); SELECT id FROM t ORDER BY id"); got != want {
				t.Errorf("%s: got the IDs %s, want %s", migration, got, want)
			}
		}
	}
}

// Each script has its fault in line 3.
func TestMigrationErrorsNameLineAndRemedy(t *testing.T) {
	t.Parallel()
	const two = "CREATE TABLE a (x);\nCREATE TABLE b (x);\n"
	for migration, want := range map[string]string{
		"CREATE TABLE u (\nx,\ny z y(,\nw)":                                          "syntax error",
		"SELECT 1,\n2,\ntypo FROM t":                                                 "no such column: typo",
		two + "INSERT INTO t VALUES (1, 1), (2, 1)":                                  "UNIQUE constraint failed",
		two + "BEGIN\nCREATE TABLE u (x); COMMIT":                                    "end it with a semicolon",
		two + "PRAGMA foreign_keys = ON\nCREATE TABLE u (x)":                         "end it with a semicolon",
		two + "BEGIN;\nCREATE TABLE u (x)":                                           "has no COMMIT",
		"BEGIN;\n\nBEGIN; COMMIT; COMMIT":                                            "add the missing COMMIT",
		"COMMIT;\n\nCOMMIT":                                                          "has no BEGIN",
		"BEGIN;\n\nROLLBACK":                                                         "undoes the whole migration",
		two + "SAVEPOINT s":                                                          "a migration is atomic",
		two + "VACUUM":                                                               "remove it",
		two + "PRAGMA foreign_keys = of":                                             "write ON or OFF",
		two + "PRAGMA recursive_triggers = ON":                                       "is not supported in a migration",
		two + "CREATE TEMP TABLE u (x)":                                              "remove the word TEMP",
		two + "SELECT changes()":                                                     "count the rows",
		two + "SELECT json_group_array(x) FROM t":                                    "json_quote()",
		two + "SELECT load_extension('x')":                                           "with updates",
		"UPDATE t\nSET x =\nrandom()":                                                "derive the value",
		"INSERT INTO t\nVALUES (1,\nlast_insert_rowid())":                            "a fixed ID",
		"DELETE\nFROM\nsqlite_sequence":                                              "keeps its counter",
		"SELECT 1\nFROM\nsqlite_master":                                              "IF EXISTS",
		"BEGIN;\nCREATE VIEW v AS SELECT\nrandom();\nEND;":                           "view v: SQL refused: random() differs",
		two + "CREATE VIEW v AS SELECT * FROM typo;\nSELECT 1":                       "view v: no such table",
		two + "CREATE TABLE u (x REFERENCES t); INSERT INTO u VALUES (1);\nSELECT 1": "violates",
		"CREATE TRIGGER r AFTER INSERT ON t BEGIN SELECT 1; END;\n\nUPDATE OR ROLLBACK t SET x = 1": "use ABORT",
		"-- migrate:down\n-- migrate:up\nSELECT typo":                                               "typo",
		two + "S\x00E\x00": "UTF-16",
	} {
		_, err := Open(filepath.Join(t.TempDir(), "test.db"), script(oneTable, migration))
		if text := fmt.Sprint(err); !strings.Contains(text, "migration 1: line 3: ") || !strings.Contains(text, want) {
			t.Errorf("%q: got %v, want line 3 and %q", migration, err, want)
		}
	}
}

// misread has scripts that SQLite would run with another meaning than their authors', because of line 2.
var misread = map[string]string{
	"CREATE TABLE u (x);\nINSERT INTO u VALUES (?)":                         "the parameter ? has no argument",
	"CREATE TABLE u (x);\nINSERT INTO u VALUES (:name)":                     "the parameter :name",
	"CREATE TABLE u (x);\nINSERT INTO u VALUES ($ADMIN)":                    "the parameter $ADMIN",
	"CREATE TABLE u (x);\n-- +goose ENVSUB ON\nINSERT INTO u VALUES ('$A')": "environment",
	"CREATE TABLE u (x);\n-- +goose Dwon\nDELETE FROM t":                    "no known annotation",
	"CREATE TABLE u (x);\n-- migrate:down now\nDELETE FROM t":               "no known annotation",
	"CREATE TABLE u (x);\n-- Down\nDELETE FROM t":                           "seems to begin a down section",
	"CREATE TABLE u (x);\n---- create above / drop below ----\nSELECT 1":    "seems to begin a down section",
	"CREATE TABLE u (x);\n-- +goose Up\rDELETE FROM t":                      "carriage return",
	"CREATE TABLE u (x);\n/* next\nDELETE FROM t":                           "without */",
	"CREATE TABLE u (x);\nINSERT INTO u VALUES ('gr\xf6\xdfe')":             "not valid UTF-8",
	"CREATE TABLE u (x);\r\nINSERT INTO u VALUES ('a\r\nb')":                "eol=lf",
	"CREATE TABLE u (\nx\u00a0TEXT)":                                        "no-break space",
	"CREATE TABLE u (\nx DEFAULT \u2018a\u2019)":                            "curly quote",
}

func TestMisreadScriptIsRefused(t *testing.T) {
	t.Parallel()
	for migration, want := range misread {
		var log bytes.Buffer
		rules := script(oneTable, migration)
		rules.Log = slog.New(slog.NewTextHandler(&log, nil))
		db := open(t, rules)
		if text := log.String(); !strings.Contains(text, "migration 1: line 2: ") || !strings.Contains(text, want) {
			t.Errorf("%q: Open has logged %q, want %q", migration, text, want)
		}
		_, err := db.TryMigration(t.Context(), app.Trial{Version: 1, Rules: 8})
		if wantError(t, err, want); !errors.Is(err, ErrRefused) {
			t.Errorf("%q: %v is no refusal", migration, err)
		}
		must(t, db.Version(1, 1))
		db.expect("error: no such table: u", "SELECT * FROM u")
	}
}
