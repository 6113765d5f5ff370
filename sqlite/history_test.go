package sqlite

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
)

func crlf(scripts ...string) (converted []string) {
	for _, s := range scripts {
		converted = append(converted, strings.ReplaceAll(s, "\n", "\r\n"))
	}
	return converted
}

var checkout = []string{
	"\ufeff-- first\nCREATE TABLE t (\n\tid INTEGER PRIMARY KEY AUTOINCREMENT, -- it's the key\n\tx\n);\n" +
		"CREATE VIEW v AS SELECT id +\n1 FROM t;\n",
	"ALTER TABLE t ADD y\n\tDEFAULT 'y';\nCREATE INDEX i\n\tON t (x)\n",
	"CREATE TABLE u (\n\tz\n);\n",
}

// released has programs of release 1.9.0. That release wrote testdata/NAME.db and NAME.snapshot after releasedUpdate in
// versions 0 and 1, and NAME-2.snapshot after the same update in version 2.
var released = map[string][]string{
	"lf":      checkout,
	"crlf":    crlf(checkout...),
	"literal": crlf(checkout[0]+"INSERT INTO t (x) VALUES ('a\nb');\n", checkout[1], checkout[2]),
	"misread": {
		"CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT, x); INSERT INTO t (x) VALUES (:x);\n" +
			"-- +goose Up\nCREATE TABLE u (z);\n-- +goose Down\nDROP TABLE u;\n",
		"CREATE TABLE u (z); CREATE TABLE n (id INTEGER PRIMARY KEY AUTOINCREMENT, x);\n" +
			"INSERT INTO n SELECT * FROM t; DROP TABLE t; ALTER TABLE n RENAME TO t",
		"-- migrate:up\nCREATE TABLE w (z);\n-- migrate:down\nDROP TABLE w;\n",
	},
}

const releasedUpdate = "INSERT INTO t (x) VALUES (1), (2)\nDELETE FROM t WHERE x = 2"

// replicasOf returns an upgraded, a restored and a replaying replica of a released cluster, in version 1.
func replicasOf(t *testing.T, name string, migrations []string) (upgraded, restored, replaying replica) {
	rules, path := script(migrations...), filepath.Join(t.TempDir(), "test.db")
	must(t, os.WriteFile(path, golden(t, name+".db"), 0o600))
	upgraded, restored, replaying = openAt(t, path, rules), open(t, rules), open(t, rules)
	must(t, restored.Restore(bytes.NewReader(golden(t, name+".snapshot"))))
	replaying.doUnder(8, releasedUpdate)
	for _, db := range []replica{upgraded, restored, replaying} {
		must(t, db.Version(1, 1))
	}
	replaying.doUnder(8, releasedUpdate)
	return upgraded, restored, replaying
}

func (r replica) expectSnapshot(want []byte) {
	r.t.Helper()
	if got := r.dump(); !bytes.Equal(got, want) {
		r.t.Errorf("the snapshot is\n%q, want\n%q", got, want)
	}
}

func TestReleasedMigrationsKeepTheirMeaning(t *testing.T) {
	t.Parallel()
	for name, migrations := range released {
		t.Run(name, func(t *testing.T) {
			upgraded, restored, replaying := replicasOf(t, name, migrations)
			for _, db := range []replica{upgraded, restored, replaying} {
				db.expectSnapshot(golden(t, name+".snapshot"))
				must(t, db.Version(2, 1))
				db.doUnder(8, releasedUpdate)
				db.expectSnapshot(golden(t, name+"-2.snapshot"))
				db.do(releasedUpdate)
			}
			want := upgraded.restart().dump()
			replaying.expectSnapshot(want)
			must(t, restored.Restore(bytes.NewReader(want)))
			restored.expectSnapshot(want)
		})
	}
}

func TestOtherCheckoutJoinsReleasedCluster(t *testing.T) {
	t.Parallel()
	var want []byte
	for cluster, program := range map[string]string{"lf": "crlf", "crlf": "lf"} {
		upgraded, restored, replaying := replicasOf(t, cluster, released[program])
		for _, db := range []replica{upgraded, restored, replaying} {
			must(t, db.Version(2, 1))
			db.doUnder(8, releasedUpdate)
			if db != replaying { // which has had no digest to follow
				db.expectSnapshot(golden(t, cluster+"-2.snapshot"))
			}
			db.expect("id +\n1", "columns SELECT * FROM v")
			if want == nil {
				want = db.dump()
			}
			db.restart().expectSnapshot(want)
		}
	}
}

func TestDownSectionWaitsForRules9(t *testing.T) {
	t.Parallel()
	db, _, _ := replicasOf(t, "misread", released["misread"])
	try := func(version, rules int) error {
		_, err := db.TryMigration(t.Context(), app.Trial{Version: version, Rules: rules})
		return err
	}
	wantError(t, try(2, 8), "migration 2: line 4: SQL refused: a down section would also run")
	must(t, try(1, 8))
	must(t, try(2, 9))
	must(t, db.Version(2, 1))
	db.expect("0", "SELECT count(*) FROM w")
}

// The rehearsal cannot know which down sections have run.
func TestSchemaAfterDownSectionIsChecked(t *testing.T) {
	t.Parallel()
	db := open(t, script("-- +goose Up\nCREATE TABLE t (x);\n-- +goose Down\nDROP TABLE t;",
		"CREATE TABLE IF NOT EXISTS t (x DEFAULT (random()))"))
	db.doUnder(8, "")
	must(t, db.Version(1, 1))
	db.expect("error: no such table: t", "SELECT * FROM t")
}

func TestMigrationLineEndsDoNotMatter(t *testing.T) {
	t.Parallel()
	withoutMark := slices.Concat([]string{strings.TrimPrefix(checkout[0], byteOrderMark)}, checkout[1:])
	var want []byte
	var path string
	for _, migrations := range [][]string{checkout, crlf(checkout...), withoutMark, utf16Files(crlf(withoutMark...))} {
		db := open(t, script(migrations...))
		must(t, db.Version(2, 1))
		db.do(releasedUpdate)
		if want == nil {
			want, path = db.dump(), db.path
		}
		db.expectSnapshot(want)
		must(t, db.Close())
		existing := openAt(t, path, db.rules)
		existing.expectSnapshot(want)
		must(t, existing.Close())
	}
}

func utf16Files(ascii []string) (files []string) {
	for _, s := range ascii {
		files = append(files, "\xff\xfe"+strings.Join(strings.Split(s, ""), "\x00")+"\x00")
	}
	return files
}

func TestQuotedLineEndsAreData(t *testing.T) {
	t.Parallel()
	const lf = "CREATE TABLE t (x);\nINSERT INTO t VALUES ('a\nb');\n"
	open(t, script(strings.Replace(lf, "a\n", "a\r\n", 1))).expect("'a\r\nb'", "SELECT x FROM t")
	db := open(t, script(lf))
	db.expect("'a\nb'", "SELECT x FROM t")
	must(t, db.Close())
	_, err := Open(db.path, script(crlf(lf)...))
	wantError(t, err, "migration 0: line 2: SQL refused: a line break within quotes")
	if errors.Is(err, ErrRefused) {
		t.Errorf("%v is a refusal, want a mismatch", err)
	}
}
