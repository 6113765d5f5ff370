package sqlite_test

import (
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/sqlite"
)

// accountsService makes the test binary run service.Main with the rules accounts.
const accountsService = "PRIME_TEST_ACCOUNTS"

func openAccounts(cfg prime.Config, _ *slog.Logger) (app.Application, error) {
	db, err := sqlite.Open(filepath.Join(cfg.Dir, "accounts.db"), accounts)
	if err != nil {
		return nil, err
	}
	return app.Durable(db), nil
}

// BenchmarkCopy times the commands follow and unpack as processes. Its baselines are two ways in which the sqlite3
// shell copies the same database without verifying anything: page by page, and through SQL as with a dump.
func BenchmarkCopy(b *testing.B) {
	root, _, c := startCluster(b)
	fillAll(b, c)
	backup, key := filepath.Join(b.TempDir(), "backup"), filepath.Join(b.TempDir(), "reader.key")
	_, err := client.CreateKey(key)
	check(b, err)
	_, err = manage.Cluster{Dir: root, Timeout: time.Hour}.Backup(b.Context(), backup, manage.BackupOptions{})
	check(b, err)

	work, took := filepath.Join(b.TempDir(), "work"), map[string]time.Duration{}
	run := func(name, result string, args ...string) {
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Dir, cmd.Env = work, append(os.Environ(), accountsService+"=1")
		begun := time.Now()
		proctest.RunWithin(b, time.Hour, cmd).Must()
		took[name] += time.Since(begun)
		rows := proctest.Run(b, exec.Command("sqlite3", filepath.Join(work, result), "SELECT count(*) FROM accounts")).Must()
		if rows != fmt.Sprintln(*megabytes*1000) {
			b.Fatalf("%s has copied %s rows", name, rows)
		}
	}
	program, err := os.Executable()
	check(b, err)
	follow := []string{program, "follow", "-cluster", filepath.Join(root, config.ClusterFile), "-key", key, "-dir",
		"copy", "-once"}
	for b.Loop() {
		check(b, os.Mkdir(work, 0o700))
		run("follow", "copy/accounts.db", follow...)
		run("follow-again", "copy/accounts.db", follow...)
		run("unpack", "out/accounts.db", program, "unpack", "-trust", root, "-dir", "out", backup)
		run("sqlite3-backup", "pages.db", "sqlite3", "out/accounts.db", ".backup pages.db")
		run("sqlite3-dump", "dump.db", "sh", "-c", "sqlite3 out/accounts.db '.dump accounts' | sqlite3 dump.db")
		check(b, os.RemoveAll(work))
	}
	for name, d := range took {
		b.ReportMetric(d.Seconds()/float64(b.N), "s-"+name)
	}
	for _, name := range []string{"follow", "unpack"} {
		b.ReportMetric(float64(took[name])/float64(took["sqlite3-dump"]), name+"/dump")
	}
	b.ReportMetric(0, "ns/op")
}
