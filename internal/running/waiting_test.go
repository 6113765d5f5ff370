package running

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/running/invocation"
	"github.com/primebft/prime/internal/sys/lastrun"
	"github.com/primebft/prime/internal/sys/ports"
)

// fullDatabase has no space for a record.
type fullDatabase struct {
	position []byte
	full     error
}

func (d *fullDatabase) Position() ([]byte, error)     { return d.position, nil }
func (*fullDatabase) Snapshot() (app.Snapshot, error) { return app.Bytes(nil), nil }
func (*fullDatabase) Clear() error                    { return nil }
func (*fullDatabase) Restore(io.Reader) error         { return nil }

func (d *fullDatabase) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	if len(batch) > 0 {
		return nil, d.full
	}
	d.position = position
	return nil, nil
}

// A process that waits for space keeps its admin endpoint, reports the wait there, and shows that it is running.
func TestWaitingReplicaIsReported(t *testing.T) {
	c := testcluster.New(t, testcluster.Options{Configure: testcluster.ReplicasSubmit})
	port, err := ports.Reserve(1)
	if err != nil {
		t.Fatal(err)
	}
	dir, at, opened := c.ReplicaDir(1), fmt.Sprint("127.0.0.1:", port), false
	full := &fs.PathError{Op: "write", Path: filepath.Join(c.Dir, "db"), Err: syscall.ENOSPC}
	open := func(config.Config, *slog.Logger) (Application, error) {
		if opened {
			return Application{}, full
		}
		a := Application{Application: app.Durable(&fullDatabase{full: full}),
			Work: func(r *prime.Replica) error { _, _ = r.Submit(t.Context(), []byte("x")); return nil }}
		opened = true
		return a, nil
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() {
		ended <- Replica(invocation.New(ctx, nil, io.Discard, io.Discard), Flags{Dir: dir, Admin: at},
			Program{Check: func(config.Config) error { return nil }, Open: open})
	}()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	get := func(path string, code int, want string) error {
		response, err := client.Get("http://" + at + path)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		if response.StatusCode != code || !strings.Contains(string(text), want) {
			return fmt.Errorf("%s returns %d: %.500s", path, response.StatusCode, text)
		}
		return err
	}
	wait.For(t, func() error {
		if !lastrun.IsSupervised(dir) {
			return errors.New("the process does not wait")
		}
		return errors.Join(get("/readyz", http.StatusServiceUnavailable, " is full"), get("/healthz", http.StatusOK, "ok"),
			get("/metrics", http.StatusOK, `prime_state{state="waiting"} 1`), get("/", http.StatusOK, "waiting"))
	})
	stop()
	if err := <-ended; err != nil || lastrun.IsSupervised(dir) || get("/healthz", http.StatusOK, "") == nil {
		t.Errorf("the process has left its port or lock behind, or has failed: %v", err)
	}
}

// After a failure, the replica waits for the application, which a script may start only after the line "ready".
func TestReadyDoesNotWaitForASeparateApplication(t *testing.T) {
	cfg := testcluster.New(t, testcluster.Options{}).Load(1)
	last, err := lastrun.Begin(cfg.Dir, "")
	last.Fail(lastrun.Failure{Cause: "a test", Epoch: 1, Ordinal: 1})
	if err := errors.Join(err, last.End(nil)); err != nil {
		t.Fatal(err)
	}
	log := slog.New(slog.DiscardHandler)
	socket := appsocket.New(appsocket.Info{Replica: 1, Cluster: cfg.Cluster.ID, Epoch: 1, Replays: true}, log)
	r, err := prime.Open(cfg, socket, prime.WithLogger(log), prime.WithoutControlSocket())
	if err != nil {
		t.Fatal(err)
	}
	defer r.CloseNow()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if !awaitRecovery(ctx, r) {
		t.Errorf("the replica waits for its application: %+v", r.Status().Health)
	}
}
