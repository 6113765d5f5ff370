package sqlite

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/primebft/prime/config"
)

// directory returns a file system with the directory db. The arguments alternate between names and contents.
func directory(files ...string) fs.FS {
	fsys := fstest.MapFS{}
	for i := 0; i < len(files); i += 2 {
		fsys["db/"+files[i]] = &fstest.MapFile{Data: []byte(files[i+1])}
	}
	return fsys
}

func readRules(t *testing.T, files ...string) Rules {
	t.Helper()
	migrations, err := ReadMigrations(directory(files...), "./db/")
	must(t, err)
	return script(migrations...)
}

func TestFilesOfEachTool(t *testing.T) {
	t.Parallel()
	const a, b, c, down = "CREATE TABLE t (\na);\n", "ALTER TABLE t ADD b;\n", "ALTER TABLE t ADD c;\n", "DROP TABLE t;\n"
	goose := func(up string) string { return "-- +goose Up\n" + up + "-- +goose Down\n" + down }
	dbmate := func(up string) string { return "-- migrate:up\n" + up + "-- migrate:down\n" + down }
	for tool, files := range map[string][]string{
		"goose": {"1_a.sql", goose(a), "9_b.sql", goose(b), "10_c.sql", goose(c), "embed.go", "package db",
			"10_c_test.go", "package db", "README.md", "", "postgres/1_a.sql", down},
		"golang-migrate": {"000_a.up.sql", a, "000_a.down.sql", down, "002_b.up.sql", b, "3_c.UP.SQL", c,
			"003_c.DOWN.sql", down, "._002_b.up.sql", "\x00", "002_b.up.sql~", down},
		"sqlx": {"7_a.sql", crlf(a)[0], "20240101120000_b.sql", utf16Files([]string{b})[0],
			"20240101120000000000001_c.up.sql", "-- no-transaction\n" + c},
		"dbmate": {"20240101_a.sql", "\ufeff" + dbmate(a), "20240102-b.sql", dbmate(b), "20240103.sql", dbmate(c)},
	} {
		t.Run(tool, func(t *testing.T) {
			for _, rules := range []int{8, 9} {
				db := open(t, readRules(t, files...))
				must(t, db.Version(2, 1))
				if got := db.doUnder(rules, "columns SELECT * FROM t"); got != "a,b,c" || db.NewestVersion() != 2 {
					t.Errorf("rules %d: got %q in version %d, want a,b,c in 2", rules, got, db.NewestVersion())
				}
			}
		})
	}
}

func TestOnlyUpSectionsIdentifyFiles(t *testing.T) {
	t.Parallel()
	const up = "-- +goose Up\nCREATE TABLE t (\nx);\n"
	for _, rules := range []int{8, 9} {
		first := open(t, script(up))
		first.doUnder(rules, "")
		second := open(t, readRules(t, "1_other.sql", "\ufeff"+crlf(up + "-- +goose Down\nDROP TABLE t;")[0]))
		second.doUnder(rules, "")
		second.expectSnapshot(first.dump())
	}
}

func TestReadMigrationsRefuses(t *testing.T) {
	t.Parallel()
	for _, c := range [][2]string{
		{"01_b.sql", "same number as db/01_b.sql"},
		{"2_b.down.sql", "no .up.sql file"},
		{"2_b.go", "write it in SQL"},
		{"2_b.sql.txt", "no .sql file"},
		{"2_b/up.sql", "move its up script to db/2_b.sql"},
		{"schema.sql", "does not begin with a number"},
	} {
		_, err := ReadMigrations(directory("1_a.sql", oneTable, c[0], ""), "db")
		wantError(t, err, strings.TrimSuffix("db/"+c[0], "/up.sql"))
		if wantError(t, err, c[1]); len(config.Problems(err)) != 1 {
			t.Errorf("%v is no config.Problem", err)
		}
	}
	_, err := ReadMigrations(directory("1_a.sql", oneTable), ".")
	wantError(t, err, "has no migrations")
	if _, err := ReadMigrations(directory(), "typo"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v for a missing directory", err)
	}
	_, err = ReadMigrations(directory("1_a.sql", strings.Repeat(" ", maxMigrationBytes+1)), "db")
	wantError(t, err, "more than 16 MiB")
	for migration, want := range misread {
		_, err := ReadMigrations(directory("1_a.sql", migration), "db")
		if wantError(t, err, want); !errors.Is(err, ErrRefused) || !strings.HasPrefix(fmt.Sprint(err), "db/1_a.sql:2: ") {
			t.Errorf("%q: %v is no refusal of line 2", migration, err)
		}
	}
	_, err = Open(filepath.Join(t.TempDir(), "test.db"), readRules(t, "5_a.sql", "-- +goose Up\r\n\r\nSELECT typo"))
	wantError(t, err, "migration 0 (db/5_a.sql): line 3: no such column")
}
