package cluster

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/state/snapshot"
)

// tape is an application whose state is all payloads in a row.
type tape struct {
	mu    latch
	bytes []byte
}

func (a *tape) Deliver(batch []app.Record) [][]byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range batch {
		a.bytes = append(a.bytes, batch[i].Payload...)
	}
	return make([][]byte, len(batch))
}

func (a *tape) state() []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	return bytes.Clone(a.bytes)
}

func (a *tape) Snapshot() (app.Snapshot, error) { return app.Bytes(a.state()), nil }

func (a *tape) Restore(from io.Reader) (err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.bytes, err = io.ReadAll(from)
	return err
}

// taped is a replica with a tape, and the configuration of its followers.
type taped struct {
	*prime.Replica
	tape *tape
	cfg  follow.Config
	last uint64 // ordinal of the last update
}

// tapedUpdate is the size of each update. A checkpoint is due after eight ordinals.
const tapedUpdate = app.PageBytes

func newTaped(t *testing.T) *taped {
	p, cfg := planForReader(t, 0, func(c *config.Cluster) { c.Limits.UpdateBytes = tapedUpdate })
	c := &taped{tape: &tape{}, cfg: cfg}
	c.Replica, c.cfg.DataDir = p.open(t, 1, c.tape), t.TempDir()
	return c
}

// submit orders one update, whose bytes no other update has.
func (c *taped) submit(t *testing.T) uint64 {
	t.Helper()
	sum := sha256.Sum256(fmt.Append(nil, c.cfg.Cluster.ID, c.last))
	result, err := submit(within(t), c.Replica, bytes.Repeat(sum[:], tapedUpdate/len(sum)))
	if err != nil {
		t.Fatal(err)
	}
	c.last = result.Ordinal
	return c.last
}

// wantVerified waits until a follower has found the checkpoint of an ordinal equal to its state.
func wantVerified(t *testing.T, f *follow.Follower, ordinal uint64) {
	t.Helper()
	wait.Until(t, fmt.Sprint("the follower has verified checkpoint ", ordinal), func() bool {
		if err := f.Barrier(within(t)); err != nil {
			t.Fatal(err)
		}
		return f.Status().Verified == ordinal
	})
}

// checkpoint orders updates up to the next checkpoint, waits until that is stable, and returns its ordinal.
func (c *taped) checkpoint(t *testing.T) uint64 {
	t.Helper()
	next := c.last/8*8 + 8
	for c.submit(t) < next {
	}
	wait.Until(t, "the checkpoint is stable", func() bool { return c.Status().Checkpoints.Stable >= next })
	return next
}

// resume runs a follower until it has the replica's state, and returns how many updates' worth of bytes it received.
func (c *taped) resume(t *testing.T) int {
	t.Helper()
	own := &tape{}
	f := openFollower(t, c.cfg, own)
	if !bytes.Equal(own.state(), c.tape.state()) {
		t.Fatalf("the follower has %d bytes, which differ from the replica's %d", len(own.state()), len(c.tape.state()))
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	return int(f.Status().Received / tapedUpdate)
}

// flip changes a byte in the middle of the last file that matches a pattern in the follower's copy.
func (c *taped) flip(t *testing.T, pattern string) {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(c.cfg.DataDir, "follower", pattern))
	if len(files) == 0 {
		t.Fatalf("the follower has no %s", pattern)
	}
	data, err := os.ReadFile(files[len(files)-1])
	if data[len(data)/2] ^= 1; errors.Join(err, os.WriteFile(files[len(files)-1], data, 0o600)) != nil {
		t.Fatal("cannot damage", files)
	}
}

// flipBlock damages the middle block of the follower's newest checkpoint.
func (c *taped) flipBlock(t *testing.T) {
	t.Helper()
	store, err := snapshot.Open(snapshot.Options{Dir: filepath.Join(c.cfg.DataDir, "follower", "checkpoints"),
		Once: func([32]byte) bool { return true }})
	if err != nil || len(store.List()) == 0 {
		t.Fatalf("the follower has no checkpoint: %v", err)
	}
	defer store.Close()
	newest := store.List()[len(store.List())-1]
	leaves, _ := store.Find(newest.Digest()).Chunk(0)
	c.flip(t, filepath.Join("checkpoints", snapshot.BlocksDir, fmt.Sprintf("%x", leaves[len(leaves)/2][:])))
}

// TestFollowerResumes counts what a follower fetches after a restart, also with damaged and foreign files.
func TestFollowerResumes(t *testing.T) { vtime.Test(t, testFollowerResumes) }

func testFollowerResumes(t *testing.T) {
	often(t)
	c := newTaped(t)
	want := func(after string, least, most int) {
		t.Helper()
		if got := c.resume(t); got < least || got > most {
			t.Errorf("after %s, the follower fetched %d updates' worth of bytes, want %d to %d", after, got, least, most)
		}
	}
	c.submit(t)
	c.submit(t)
	want("the first start", 2, 2)
	c.submit(t)
	want("one missed update before any checkpoint", 1, 1)

	f := openFollower(t, c.cfg, &tape{})
	if _, err := follow.Start(c.cfg, &tape{}); err == nil {
		t.Error("two followers share a data directory")
	}
	c.checkpoint(t)
	last := c.checkpoint(t)
	c.submit(t)
	c.submit(t)
	c.submit(t)
	wantVerified(t, f, last)
	crashed := t.TempDir() // what kill -9 would leave
	if err := errors.Join(os.CopyFS(crashed, os.DirFS(c.cfg.DataDir)), f.Close()); err != nil {
		t.Fatal(err)
	}
	want("a clean stop", 1, 1) // the head of the checkpoint
	want("another one", 0, 0)
	c.flipBlock(t)
	want("damage in a fetched checkpoint", 1, 1)
	c.cfg.DataDir = crashed
	c.flipBlock(t)
	want("a crash, with one damaged block", 2, 2)
	c.submit(t)
	c.submit(t)
	want("two missed updates", 2, 2)
	c.flip(t, "records/*")
	want("a damaged record", 1, 2)
	want("its repair", 0, 0)
	c.checkpoint(t)
	want("a missed checkpoint", 1, 9)

	other := newTaped(t)
	other.cfg.DataDir = c.cfg.DataDir
	other.submit(t)
	other.resume(t)
	if stale, _ := filepath.Glob(filepath.Join(crashed, "follower", "checkpoints", "*")); len(stale) > 0 {
		t.Errorf("the checkpoints of another cluster are left: %v", stale)
	}
}

// TestFollowerDropsDiscardedHistory checks that a copy with updates that survivors have discarded does not bring them
// back.
func TestFollowerDropsDiscardedHistory(t *testing.T) {
	vtime.Test(t, testFollowerDropsDiscardedHistory)
}

func testFollowerDropsDiscardedHistory(t *testing.T) {
	often(t)
	p, cfg := planForReader(t, 0)
	cfg.DataDir = t.TempDir()
	r := p.residents(t)[0]
	submitRounds(t, r, "kept", 1)
	from := p.seal(t, cfg.Cluster, 1)
	submitRounds(t, r, "discarded", 2)
	f := openFollower(t, cfg, &ledger{})
	d := p.emergency(t, cfg.Cluster, from, r.Status().Executed+4, config.Edits{})
	if err := errors.Join(f.Close(), p.survive(t, cfg.Cluster, 1, d)); err != nil {
		t.Fatal(err)
	}
	<-r.Done()
	r.open(t)
	submitRounds(t, r, "new", 1)
	read := &ledger{}
	openFollower(t, cfg, read)
	read.has(t, 2)
}

// indexed keeps the state of a tape, but has snapshots of its own.
type indexed struct {
	tape
	snapshot func() (app.Snapshot, error)
}

func (a *indexed) Snapshot() (app.Snapshot, error) { return a.snapshot() }

// TestFollowerComparesItsState checks that one wrong bit stops a follower at the next checkpoint, even if the stream
// has continued, and that only applications without snapshots keep running uncompared.
func TestFollowerComparesItsState(t *testing.T) { vtime.Test(t, testFollowerComparesItsState) }

func testFollowerComparesItsState(t *testing.T) {
	often(t)
	c := newTaped(t)
	c.cfg.DataDir = ""
	stub := openFollower(t, c.cfg, &indexed{snapshot: func() (app.Snapshot, error) { return app.Bytes(nil), nil }})
	own := func() (app.Snapshot, error) { return app.Bytes([]byte("index")), nil }
	early := openFollower(t, c.cfg, &indexed{snapshot: own}) // before any checkpoint, like the next one
	wrongAtOnce := openFollower(t, c.cfg, &tape{bytes: []byte("wrong")})
	c.checkpoint(t)
	wantEnd(t, wrongAtOnce, follow.ErrDiverged)
	wantEnd(t, stub, follow.ErrDiverged)
	wantEnd(t, early, follow.ErrDiverged)
	none := func() (app.Snapshot, error) { return nil, app.ErrNoSnapshot }
	tolerated := []*follow.Follower{openFollower(t, c.cfg, &indexed{snapshot: none}),
		openFollower(t, c.cfg, &indexed{snapshot: func() (app.Snapshot, error) { panic("not implemented") }})}
	wrong := &tape{}
	right, diverged := openFollower(t, c.cfg, &tape{}), openFollower(t, c.cfg, wrong)
	if _, err := follow.Open(within(t), c.cfg, &indexed{snapshot: own}); !errors.Is(err, follow.ErrDiverged) {
		t.Errorf("a follower whose snapshot is unchanged by Restore: %v", err)
	}
	c.submit(t)
	if err := diverged.Barrier(within(t)); err != nil {
		t.Fatal(err)
	}
	wrong.mu.Lock()
	wrong.bytes[5] ^= 1
	wrong.mu.Unlock()
	c.checkpoint(t)
	c.submit(t)
	wantEnd(t, diverged, follow.ErrDiverged)
	last := c.checkpoint(t)
	wantVerified(t, right, last)
	for i, f := range tolerated {
		if err := f.Barrier(within(t)); err != nil || f.Status().Verified != 0 {
			t.Errorf("follower %d without snapshots: %v, verified %d", i, err, f.Status().Verified)
		}
	}
}
