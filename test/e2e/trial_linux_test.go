package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/app/remote"
	"github.com/primebft/prime/internal/apply/guard"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
)

// refusedUntil checks that a change is refused with a reason while updates complete, and succeeds after a remedy.
func (c *cluster) refusedUntil(edit, reason string, remedy func()) {
	c.t.Helper()
	epoch := c.status(1).Epoch
	r := c.Change(c.Dir, edit)
	if r.Code != 1 || !strings.Contains(r.Err, reason) || !strings.Contains(r.Err, "nothing has changed") {
		c.t.Fatalf("exit %d, want a refusal with %q\n%s%s", r.Code, reason, r.Out, r.Err)
	}
	must(c.t, "submit", "--dir", c.Dir, "refused")
	remedy()
	c.Change(c.Dir, edit).Must()
	must(c.t, "submit", "--dir", c.Dir, "changed")
	if now := c.status(1).Epoch; now != epoch+1 {
		c.t.Errorf("epoch %d follows epoch %d", now, epoch)
	}
}

// stateless is an application whose snapshots fail on demand.
type stateless struct {
	app.Func
	broken *atomic.Bool
}

func (a stateless) Snapshot() (app.Snapshot, error) { return a, nil }
func (stateless) Release()                          {}

func (a stateless) WriteTo(w io.Writer) (int64, error) {
	if a.broken.Load() {
		return 0, errors.New("unsupported value: NaN")
	}
	return app.Bytes([]byte("state")).WriteTo(w)
}

func (stateless) Restore(from io.Reader) error {
	_, err := io.Copy(io.Discard, from)
	return err
}

func TestChangeIsRefusedForSnapshotsAndAddresses(t *testing.T) {
	c := newCluster(t)
	c.Set("kind", `"socket"`)
	c.Start(1, 2, 3, 4)
	a := stateless{func(r app.Record) []byte { return r.Payload }, new(atomic.Bool)}
	attach := func(i int) {
		ctx, cancel := context.WithCancel(t.Context())
		t.Cleanup(cancel)
		go func() { _ = remote.Serve(ctx, filepath.Join(c.DirOf(i), "app.sock"), a, remote.Options{}) }()
	}
	for i := 1; i <= 3; i++ {
		attach(i)
	}
	c.refusedUntil("limits.sessions=20000", "r4 did not vote for the change: cannot write a checkpoint: the "+
		"application's process is not connected", func() {
		attach(4)
		wait.Until(t, "the application of r4 to catch up", func() bool { return c.status(4).Application.Ordinal > 0 })
	})

	a.broken.Store(true)
	c.refusedUntil("limits.sessions=30000", "unsupported value: NaN", func() { a.broken.Store(false) })

	at := fmt.Sprint("127.0.0.1:", proctest.Ports(t, 1))
	other, err := net.Listen("tcp", at)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	c.refusedUntil("r2.peers="+at, "cannot listen for peers on "+at, func() { _ = other.Close() })
}

// The checkpoints are on a file system of their own, whose size the data directory does not show.
func TestChangeIsRefusedWithoutSpace(t *testing.T) {
	needRoot(t)
	c := newCluster(t)
	c.Set("kind", `"store"`)
	c.Set("store_bytes", `"12MiB"`)
	dir := filepath.Join(c.DirOf(2), "checkpoints")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	mount(t, "tmpfs", dir, "tmpfs", 0, "size=6m") // less than a checkpoint
	c.Start(1, 2, 3, 4)
	must(t, "submit", "--dir", c.Dir, "first")
	c.refusedUntil("limits.sessions=20000", "r2 did not vote for the change: cannot write a checkpoint", func() {
		mount(t, "tmpfs", dir, "tmpfs", unix.MS_REMOUNT, "size=64m")
	})
}

// latestJob keeps the payload of the last update. Its Restore keeps the entries of an existing map, unless it reads the
// snapshot of a nil map.
type latestJob struct{ open map[string]bool }

func (j *latestJob) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(r app.Record) []byte {
		j.open = map[string]bool{string(r.Payload): true}
		return nil
	}).Deliver(batch)
}

func (j *latestJob) Snapshot() (app.Snapshot, error) {
	text, err := json.Marshal(j.open)
	return app.Bytes(text), err
}

func (j *latestJob) Restore(from io.Reader) error { return json.NewDecoder(from).Decode(&j.open) }

// The next epoch needs the new r4, because r3 is down. Its first application cannot return to its initial state.
func TestNewMemberReturnsToItsInitialState(t *testing.T) {
	const spare = 5 // names the directory and the process of the new r4
	c := newCluster(t)
	c.Set("kind", `"socket"`)
	c.Start(1, 2, 4)
	attach := func(id int, a app.Application) {
		go func() { _ = remote.Serve(t.Context(), filepath.Join(c.DirOf(id), "app.sock"), a, remote.Options{}) }()
	}
	for _, id := range []int{1, 2, 4} {
		attach(id, new(latestJob))
	}
	must(t, "submit", "--dir", c.Dir, "first")

	dir, file := c.DirOf(spare), filepath.Join(c.Dir, "replace.json")
	c.Run("keygen", "--dir", dir, "--id", "4", "--base-port", fmt.Sprint(proctest.Ports(t, 2)-6)).Must()
	c.Change(c.Dir, "--replace-replica", filepath.Join(dir, "r4.public.toml"), "--absent", "r3", "--out", file).Must()
	c.Run("join", "--dir", dir, "--preset", "local", "--running", file).Must()
	c.SetIn(dir, "kind", `"socket"`)
	change := func(a app.Application) proctest.Result {
		c.Spawn(spare)
		attach(spare, a)
		wait.Until(t, "the new r4 to have an application", func() bool {
			return strings.Contains(c.Procs[spare].Output(), "attached")
		})
		return c.Run("change", "submit", "--dir", c.Dir, "--yes", file)
	}
	r := change(&latestJob{open: map[string]bool{}})
	if r.Code != 1 || !strings.Contains(r.Err, guard.ErrKeepsState.Error()) {
		t.Fatalf("want a refusal with %q; %v", guard.ErrKeepsState, r)
	}
	must(t, "submit", "--dir", c.Dir, "refused")

	c.Kill(spare)
	change(new(latestJob)).Must()
	c.Kill(4)
	must(t, "submit", "--dir", c.Dir, "changed")
	c.Change(c.Dir, "limits.sessions=20000", "--absent", "r3").Must() // needs equal snapshots at r1, r2 and the new r4
}
