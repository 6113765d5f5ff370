package cluster

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/app/remote"
	"github.com/primebft/prime/apptest"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

// TestSnapshotMistakes runs each mistake in each host, which then restarts. No query may return a wrong state, and a
// correct application must get the right one from whatever the host has stored.
//
//make:test-long
//make:test-virtual nil_for_a_state/(replica|database)
func TestSnapshotMistakes(t *testing.T) {
	often(t)
	for _, m := range mistakes {
		for _, host := range []string{"replica", "database", "follower", "socket"} {
			t.Run(m.name+"/"+host, func(t *testing.T) {
				vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) { runMistake(t, m, host) })
			})
		}
		if m.checked {
			t.Run(m.name+"/apptest", func(t *testing.T) {
				report, err := apptest.Run(func(int, string) (app.Application, error) { return &diary{mistake: m}, nil },
					apptest.Options{Updates: []string{"first update", "second update"}, Queries: []string{"get"}, Count: 20})
				if err != nil || report.Defect == nil {
					t.Errorf("the checker reports no defect: %v", err)
				}
			})
		}
	}
}

// diaryHost runs diaries in one kind of host, with a cluster of one replica.
type diaryHost struct {
	t        *testing.T
	kind     string
	plan     *plan
	cfg      follow.Config
	replica  *prime.Replica
	follower *follow.Follower
	stop     func() // of the running diary
}

func newDiaryHost(t *testing.T, kind string, correct mistake) *diaryHost {
	h := &diaryHost{t: t, kind: kind}
	h.plan, h.cfg = planForReader(t, 0)
	if h.cfg.DataDir = t.TempDir(); kind == "follower" {
		h.openReplica(&diary{mistake: correct})
	}
	return h
}

func (h *diaryHost) openReplica(a app.Application) {
	r := openReplica(h.t, h.plan.Load(1), a, prime.WithLogger(slog.New(slog.DiscardHandler)))
	h.replica, h.stop = r, func() { _ = r.Close() }
	h.t.Cleanup(h.stop)
}

// start stops the previous diary, and runs another. A database must restore a snapshot if there is one.
func (h *diaryHost) start(d *diary) {
	if h.stop != nil && (h.kind != "follower" || h.follower != nil) {
		h.stop()
	}
	switch h.kind {
	case "replica":
		h.openReplica(d)
	case "database":
		if d.position != nil {
			d.position = []byte{0}
		}
		h.openReplica(app.Durable(d))
	case "follower":
		f, err := follow.Start(h.cfg, d)
		if err != nil {
			h.t.Fatal(err)
		}
		h.follower, h.stop = f, func() { _ = f.Close() }
		h.t.Cleanup(h.stop)
	case "socket":
		h.serve(d)
	}
}

func (h *diaryHost) serve(d *diary) {
	dir, quiet := h.plan.Load(1).Dir, slog.New(slog.DiscardHandler)
	server := appsocket.New(appsocket.Info{Replica: 1, Cluster: h.cfg.Cluster.ID, Epoch: 1, Replays: true}, quiet)
	h.openReplica(server)
	if err := server.Listen(dir, ""); err != nil {
		h.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended, closeReplica := make(chan struct{}), h.stop
	go func() {
		defer close(ended)
		_ = remote.Serve(ctx, filepath.Join(dir, appsocket.SocketName), d, remote.Options{Log: quiet}) // see query
	}()
	h.stop = func() { closeReplica(); cancel(); <-ended; _ = server.Close() }
	h.t.Cleanup(h.stop)
}

// query reports whether the host answers, and fails the test if the answer is wrong.
func (h *diaryHost) query(want []byte) bool {
	h.t.Helper()
	ctx, cancel := context.WithTimeout(h.t.Context(), 5*time.Second)
	defer cancel()
	conn := h.replica.Conn()
	if h.follower != nil {
		conn = h.follower.Conn()
	}
	answer, err := conn.Query(ctx, []byte("get"))
	if err == nil && !bytes.Equal(answer.Value, want) {
		h.t.Fatalf("a query returns a wrong state of %d bytes instead of %d", len(answer.Value), len(want))
	}
	return err == nil
}

// fill submits updates for two checkpoints, or until the application fails. It returns the state that they lead to.
func (h *diaryHost) fill() (text []byte) {
	for i := 0; i < 16; i++ {
		payload := bytes.Repeat([]byte{byte('a' + i)}, 700)
		ctx, cancel := context.WithTimeout(h.t.Context(), 5*time.Second)
		_, err := submit(ctx, h.replica, payload)
		if cancel(); err != nil {
			break
		}
		text = append(text, payload...)
		vtime.Elapse(100 * time.Millisecond) // for the snapshot
	}
	return text
}

// stored reports whether a snapshot of the host has been accepted.
func (h *diaryHost) stored() bool {
	if h.follower != nil {
		return h.follower.Status().Verified > 0
	}
	return h.replica.Status().Checkpoints.Stable > 0
}

// backUp reports whether a backup succeeds, and fails the test if that has a wrong state.
func (h *diaryHost) backUp(want []byte, m mistake) bool {
	ctx, cancel := context.WithTimeout(h.t.Context(), 15*time.Second) // replicas may delay a checkpoint by 5 s
	defer cancel()
	file := filepath.Join(h.t.TempDir(), "backup")
	cluster := manage.Cluster{Dir: h.plan.Load(1).Dir}
	if _, err := cluster.Backup(ctx, file, manage.BackupOptions{Key: h.cfg.Key}); err != nil {
		return false
	}
	if data, err := os.ReadFile(file); err != nil || !m.encodes && !bytes.Contains(data, want) {
		h.t.Errorf("the backup lacks the state: %v", err)
	}
	return true
}

func runMistake(t *testing.T, m mistake, kind string) {
	var correct mistake
	if m.encodes {
		correct = m
	}
	h, d := newDiaryHost(t, kind, correct), &diary{mistake: m}
	h.start(d)
	h.query(nil)
	text := h.fill()
	worked := h.stored()
	if kind == "replica" && h.backUp(text, m) != worked {
		t.Errorf("a checkpoint is stable: %v, but the outcome of a backup differs", worked)
	}
	if slices.ContainsFunc(restoreMistakes, func(r mistake) bool { return r.name == m.name }) {
		wait.Until(t, "a snapshot is stored", h.stored)
		if m.name == drops || m.name == loses { // a new application must be checked too
			d = &diary{mistake: m}
		}
		h.start(d)
		worked = h.query(text)
	}
	if worked != m.harmless {
		t.Errorf("the host has continued: %v, want %v", worked, m.harmless)
	}
	h.start(&diary{mistake: correct})
	if !h.query(text) {
		t.Error("a correct application does not get the state")
	}
}
