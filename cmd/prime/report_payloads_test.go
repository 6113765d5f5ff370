package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sys/dirlock"
)

// secretPayload has several lines, and each contains secretWord.
const secretWord, secretPayload = "hunter2", "hunter2 \"hunter2\": x=hunter2\nhunter2(1)\n\thunter2"

// newReportedReplica returns the directory of a cluster's only replica.
func newReportedReplica(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "demo")
	mustWithoutTolerance(t, "init", "--dir", dir, "--f", "0", "--replicas-submit", "--base-port",
		strconv.Itoa(freePorts(t, 2)))
	return filepath.Join(dir, "r1")
}

// bundleWithoutSecret creates a support bundle, checks that it lacks secretWord, and returns its files.
func bundleWithoutSecret(t *testing.T, dir, log string) map[string]string {
	t.Helper()
	out, logFile := filepath.Join(t.TempDir(), "bundle.tar.gz"), filepath.Join(t.TempDir(), "log")
	if err := os.WriteFile(logFile, []byte(log), 0o600); err != nil {
		t.Fatal(err)
	}
	must(t, "report", "--dir", dir, "--log", logFile, "--out", out)
	files := unpack(t, out)
	for name, text := range files {
		if strings.Contains(name+text, secretWord) {
			t.Errorf("%s has the payload:\n%s", name, text)
		}
	}
	return files
}

func TestReportContainsNoPayloads(t *testing.T) {
	t.Parallel()
	dir := newReportedReplica(t)
	crash := "panic: " + secretPayload + " [recovered]\n\ngoroutine 7 [running]:\n" +
		"main.f({0x68})\n\t/x/f.go:7 +0x1\nrax 0x68\n"
	files := map[string]string{"crash.txt": crash, "crash.former.txt": crash, "epochs/2.json": "{}",
		dirlock.MarkerFile: "{}"}
	for _, name := range []string{datadir.GivenUpFile, "given-up.json.tmp1", "disputed-7", "disputed-8/a.json",
		"history/1", "checkpoints/1.json", "journal-2/1.json", "node.toml.db", "app.json", "database-1",
		"db/" + secretWord} {
		files[name] = secretPayload
	}
	for name, text := range files {
		file := filepath.Join(dir, name)
		err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600))
		if err != nil {
			t.Fatal(err)
		}
	}
	const ordinary = `level=WARN msg="peer refused" peer=r2 error="tls: bad certificate"`
	log := ordinary + "\n" + crash + "prime: the application cannot restore a snapshot: " + secretPayload + "\n" +
		fmt.Sprintf("level=ERROR msg=\"internal error: this replica is stopping\" what=%q\n", secretPayload) +
		fmt.Sprintf("level=WARN msg=\"cannot write a checkpoint\" error=%q\n", secretPayload+": input/output error")
	log += "2027/01/05 10:00:00 ERROR the application panicked: " + secretPayload + "\n" // slog's default handler
	var journal strings.Builder
	for line := range strings.Lines(log) {
		journal.WriteString("2027-01-05T10:00:00.000001+00:00 h1 prime[7]: " + line)
	}
	for _, log := range []string{log, journal.String()} {
		got := bundleWithoutSecret(t, dir, log)
		for _, want := range []string{ordinary, "main.f(…)", "/x/f.go:7", `error="[removed] input/output error"`} {
			if !strings.Contains(got["r1/log.txt"], want) || strings.Contains(got["r1/log.txt"], "0x68") {
				t.Errorf("the log must have %s, and no arguments:\n%s", want, got["r1/log.txt"])
			}
		}
		if !strings.Contains(got["r1/crash.former.txt"], "/x/f.go:7") || got["r1/epochs/2.json"] != "{}" {
			t.Errorf("the bundle lacks the stack or the reconfiguration:\n%s", got["README.txt"])
		}
	}
}

// quotingDatabase fails in one method, with an error or a panic that quotes a payload.
type quotingDatabase struct {
	method   string
	panics   bool
	position []byte
	log      *slog.Logger
}

func (d *quotingDatabase) fail(method string) error {
	if method != d.method {
		return nil
	}
	d.log.Warn("the program's own record", "payload", secretPayload, "word", secretWord)
	if d.panics {
		panic(secretPayload)
	}
	return errors.New(secretPayload)
}

func (d *quotingDatabase) Position() ([]byte, error) { return d.position, d.fail("Position") }
func (d *quotingDatabase) Clear() error              { return nil }
func (d *quotingDatabase) Restore(io.Reader) error   { return nil }
func (d *quotingDatabase) Release()                  {}
func (d *quotingDatabase) Empty() (bool, error)      { return true, nil }

func (d *quotingDatabase) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	d.position = bytes.Clone(position)
	return make([][]byte, len(batch)), d.fail("Apply")
}

func (d *quotingDatabase) Snapshot() (app.Snapshot, error)  { return d, d.fail("Snapshot") }
func (d *quotingDatabase) WriteTo(io.Writer) (int64, error) { return 0, d.fail("WriteTo") }
func (d *quotingDatabase) Query([]byte) (_ []byte, ok bool) { return nil, d.fail("Query") == nil }

// watchedLog is a log that reports when Prime has written secretWord to it.
type watchedLog struct {
	mu     sync.Mutex
	text   bytes.Buffer
	quoted func()
}

func (l *watchedLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if bytes.Contains(b, []byte(secretWord)) && !bytes.Contains(b, []byte("own record")) {
		l.quoted()
	}
	return l.text.Write(b)
}

func (l *watchedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// The text of an application's failure reaches the log, the status and the last error, but no bundle.
func TestReportContainsNoApplicationErrors(t *testing.T) {
	t.Parallel()
	for i, name := range []string{"Apply", "Apply panics", "Snapshot", "Snapshot panics", "WriteTo", "WriteTo panics",
		"Query panics", "Position", "Position panics"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := newReportedReplica(t)
			cfg, err := config.Load(dir)
			if err != nil {
				t.Fatal(err)
			}
			cfg.Cluster.Limits.CheckpointOrdinals = 64
			ctx, quoted := context.WithTimeout(t.Context(), 2*time.Minute)
			log := &watchedLog{quoted: quoted}
			handlers := []slog.Handler{slog.NewTextHandler(log, nil), slog.NewJSONHandler(log, nil)}
			db := &quotingDatabase{log: slog.New(handlers[i/2%2])}
			db.method, db.panics = strings.CutSuffix(name, " panics")
			r, err := prime.Open(cfg, app.Durable(db), prime.WithLogger(db.log))
			if err != nil && !strings.Contains(err.Error(), secretWord) {
				t.Fatal(err)
			} else if err == nil {
				for n := 0; n < 70 && ctx.Err() == nil; n++ { // enough for a checkpoint
					_, _ = r.Submit(ctx, []byte("x"))
					_, _ = r.Query(ctx, nil)
				}
				if <-ctx.Done(); ctx.Err() != context.Canceled {
					t.Fatalf("the failure was not logged:\n%s", log)
				}
				bundleWithoutSecret(t, dir, log.String())
				_ = r.CloseNow()
				err = r.Err()
			}
			files := bundleWithoutSecret(t, dir, fmt.Sprintf("%s%v\n", log, err))
			if name == "Apply panics" && !strings.Contains(files["r1/log.txt"], "quotingDatabase") {
				t.Errorf("the log lacks the stack:\n%s", files["r1/log.txt"])
			}
		})
	}
}
