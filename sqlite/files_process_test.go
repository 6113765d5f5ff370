package sqlite_test

import (
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/sqlite"
)

var gooseFiles = map[string]string{
	"20240101000000_permits.sql": `-- +goose Up
CREATE TABLE permits (
	id INTEGER PRIMARY KEY AUTOINCREMENT
);
-- +goose Down
DROP TABLE permits;
`,
	"20240201000000_holder.sql": "-- +goose Up\nALTER TABLE permits ADD holder;\n",
	"20240301000000_not_null.sql": `-- +goose NO TRANSACTION
-- +goose Up
PRAGMA foreign_keys = OFF;
BEGIN;
CREATE TABLE copy (
	id INTEGER PRIMARY KEY AUTOINCREMENT, holder NOT NULL
);
INSERT INTO copy SELECT id, upper(holder) FROM permits;
DROP TABLE permits;
ALTER TABLE copy RENAME TO permits;
COMMIT;
PRAGMA foreign_keys = ON;
-- +goose Down
DELETE FROM permits;
`,
}

// migrationsDir names the migrations of a test binary that runs as a service. An update is SQL that returns a value.
const migrationsDir = "PRIME_TEST_MIGRATIONS"

func openFromFiles(cfg prime.Config, log *slog.Logger) (app.Application, error) {
	migrations, err := sqlite.ReadMigrations(os.DirFS(os.Getenv(migrationsDir)), ".")
	if err != nil {
		return nil, err
	}
	db, err := sqlite.Open(filepath.Join(cfg.Dir, "files.db"), sqlite.Rules{
		Migrations: migrations,
		Log:        log,
		Execute: func(tx *sqlite.Tx, r app.Record) (value []byte, err error) {
			err = tx.QueryRow(string(r.Payload)).Scan(&value)
			return value, err
		},
	})
	if err != nil {
		return nil, err
	}
	return app.Durable(db), nil
}

// TestClusterFromFiles starts a cluster at its second file, and migrates it to the third. Two replicas have a checkout
// with CRLF, so a backup has a quorum only if both checkouts give the same snapshot.
func TestClusterFromFiles(t *testing.T) {
	if testing.Short() {
		t.Skip("runs a real cluster")
	}
	c := proctest.NewCluster(t, proctest.Build(t, proctest.Program{Package: proctest.Prime.Package, Dir: ".."}))
	c.Init("--app", "embedded", "--application-version", "1")
	for _, id := range c.IDs {
		checkout, lineEnd := t.TempDir(), []string{"\n", "\r\n"}[id%2]
		for name, text := range gooseFiles {
			err := os.WriteFile(filepath.Join(checkout, name), []byte(strings.ReplaceAll(text, "\n", lineEnd)), 0o600)
			if err != nil {
				t.Fatal(err)
			}
		}
		cmd := exec.Command(os.Args[0], "-dir", c.DirOf(id), "-admin", "off")
		cmd.Env = append(os.Environ(), migrationsDir+"="+checkout)
		c.Procs[id] = proctest.Start(t, cmd)
	}
	c.WaitReady(c.IDs...)
	expect := func(sql, want string) {
		t.Helper()
		if got := strings.TrimSpace(c.Run("submit", "--dir", c.Dir, "--result", sql).Must()); got != want {
			t.Fatalf("%s: got %q, want %q", sql, got, want)
		}
	}
	const issue = "INSERT INTO permits (holder) VALUES ('a') RETURNING id"
	expect(issue, "1")
	expect(issue, "2")
	expect("DELETE FROM permits WHERE id = 2 RETURNING id", "2")
	if log := c.Procs[1].Output(); !strings.Contains(log, "prime change application_version=2") {
		t.Errorf("r1 has not logged the newest version:\n%s", log)
	}
	c.Change(c.Dir, "application_version=2").Must()
	expect(issue, "3")
	expect("SELECT group_concat(holder ORDER BY id) FROM permits", "A,a")
	c.Run("backup", "--dir", c.Dir, filepath.Join(t.TempDir(), "backup")).Must()
}
