package database

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/test/database/kv"
)

// embedded is a replica in the test's process.
type embedded struct {
	*prime.Replica
	db *probe
}

func (e embedded) stop() {
	if e.Replica != nil {
		_ = e.CloseNow()
	}
	_ = e.db.Close()
}

// open opens the replica of a data directory with a database file.
func open(t *testing.T, dir, file string, at func(point string) error) (e embedded, err error) {
	t.Helper()
	store, err := kv.Open(file)
	must(t, err)
	cfg, err := prime.LoadConfig(dir)
	must(t, err)
	e.db = &probe{Store: store, at: at}
	e.Replica, err = prime.Open(cfg, app.Durable(e.db))
	t.Cleanup(e.stop)
	return e, err
}

func (c *cluster) open(id int, at func(point string) error) embedded {
	c.t.Helper()
	e, err := open(c.t, c.ReplicaDir(id), c.ReplicaDir(id)+".db", at)
	must(c.t, err)
	c.opened = append(c.opened, e)
	return e
}

func stopped(t *testing.T, e embedded) error {
	t.Helper()
	select {
	case <-e.Done():
	case <-within(t).Done():
		t.Fatal("the replica has not stopped")
	}
	return e.Err()
}

// TestFailure: an error of Apply stops the replica, Err wraps it, and a restart continues with the failed batch.
func TestFailure(t *testing.T) {
	t.Parallel()
	c, errFull := newCluster(t, nil), errors.New("disk full")
	var full atomic.Bool
	for id := 1; id <= 3; id++ {
		c.open(id, nil)
	}
	r4 := c.open(4, func(point string) error {
		if point == "before-apply" && full.Load() {
			return errFull
		}
		return nil
	})
	c.connect()
	c.submit(8, 10)()
	must(t, r4.Barrier(within(t)))
	full.Store(true)
	c.submit(8, 10)()
	if err := stopped(t, r4); !errors.Is(err, errFull) || !errors.Is(err, prime.ErrCrashed) {
		t.Fatal(err)
	}
	r4.stop()
	r4 = c.open(4, nil)
	must(t, r4.Barrier(within(t)))
	if c.exactlyOnce("after the restart", takeCensus(r4.db.Store)); r4.db.updates.Load() != 8 {
		t.Errorf("the restarted replica applied %d updates, want 8", r4.db.updates.Load())
	}
}

// TestOtherHistory: the database of another cluster, or one beside replaced data directories, is refused and kept.
func TestOtherHistory(t *testing.T) {
	onlyInFull(t)
	t.Parallel()
	c, unused := newCluster(t, nil), filepath.Join(t.TempDir(), "unused")
	must(t, os.CopyFS(unused, os.DirFS(c.Dir)))
	must(t, filepath.Walk(unused, func(path string, info os.FileInfo, err error) error {
		return errors.Join(err, os.Chmod(path, info.Mode()&0o700))
	}))
	all := []embedded{c.open(1, nil), c.open(2, nil), c.open(3, nil), c.open(4, nil)}
	c.connect()
	c.submit(8, 10)()
	must(t, all[0].Barrier(within(t)))
	must(t, c.client.Close())
	for _, e := range all {
		e.stop()
	}
	file, other := c.ReplicaDir(1)+".db", newCluster(t, nil)
	e, err := open(t, other.ReplicaDir(1), file, nil)
	if err == nil || !strings.Contains(err.Error(), "belongs to cluster") {
		t.Fatalf("the database of another cluster: %v", err)
	}
	e.stop()
	other.open(1, nil).stop() // the failed start has left the data directory usable

	c.Dir = unused
	e, err = open(t, c.ReplicaDir(1), file, nil)
	must(t, err)
	all = []embedded{e, c.open(2, nil), c.open(3, nil), c.open(4, nil)}
	must(t, all[1].Barrier(within(t)))
	brief, end := context.WithTimeout(t.Context(), time.Second)
	defer end()
	if e.Barrier(brief) == nil {
		t.Fatal("in a cluster without records, a barrier passed on a database with records")
	}
	conn := c.Dial(2)
	ctx, cancel := context.WithCancel(within(t))
	go func() { <-e.Done(); cancel() }()
	for ctx.Err() == nil {
		_, _ = conn.Submit(ctx, []byte("new+."))
	}
	if err := stopped(t, e); err == nil || !strings.Contains(err.Error(), "differ from those of the cluster") {
		t.Fatalf("a database beside new data directories: %v", err)
	}
	c.exactlyOnce("the refused database", takeCensus(e.db.Store))
}

// startFollower opens a follower whose database has bbolt's default mapping, which must grow with the file.
func (c *cluster) startFollower(file string) (*follow.Follower, *probe, func()) {
	c.t.Helper()
	db, err := bolt.Open(file, 0o600, nil)
	must(c.t, err)
	p := &probe{Store: kv.Store{DB: db}}
	cfg := follow.Config{Cluster: c.Config, Key: client.NewKey(), DataDir: file + ".follower"}
	f, err := follow.Open(within(c.t), cfg, app.Durable(p))
	must(c.t, err)
	stop := func() { _, _ = f.Close(), db.Close() }
	c.t.Cleanup(stop)
	return f, p, stop
}

// TestFollower: a follower's database grows beside open snapshots, and resumes. Once it has diverged, it is rebuilt.
func TestFollower(t *testing.T) {
	t.Parallel()
	c, file := newCluster(t, nil), filepath.Join(t.TempDir(), "db")
	for id := 1; id <= 4; id++ {
		c.open(id, nil)
	}
	c.connect()
	f, p, stop := c.startFollower(file)
	c.submit(48, 4000)()
	must(t, f.Barrier(within(t)))
	c.exactlyOnce("the follower", takeCensus(p.Store))
	for attempt := 1; p.clears.Load() != 0 || p.updates.Load() != 0; attempt++ {
		if attempt > 3 { // a late retransmission can add an ordinal, and with it a checkpoint that the follower lacks
			t.Fatalf("%d calls of Clear and %d updates at a restart", p.clears.Load(), p.updates.Load())
		}
		stop()
		f, p, stop = c.startFollower(file)
		c.exactlyOnce("the restarted follower", takeCensus(p.Store))
	}
	must(t, p.Update(func(tx *bolt.Tx) error { return tx.Bucket([]byte("data")).Put([]byte("wrong"), nil) }))
	for ctx := within(t); f.Err() == nil && ctx.Err() == nil; {
		c.submit(4, 10)()
		_ = f.Barrier(ctx)
	}
	if stop(); !errors.Is(f.Err(), follow.ErrDiverged) {
		t.Fatal(f.Err())
	}
	_, p, _ = c.startFollower(file)
	c.exactlyOnce("the rebuilt follower", takeCensus(p.Store))
}
