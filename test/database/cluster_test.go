package database

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/test/database/kv"
)

// patience ends a test that would otherwise hang.
const patience = 5 * time.Minute

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// full reports whether the tests run in their long form, as in make database.
func full() bool { return os.Getenv("PRIME_DATABASE_GIB") != "" }

func onlyInFull(t *testing.T) {
	if !full() {
		t.Skip("make database runs it")
	}
}

func within(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	t.Cleanup(cancel)
	return ctx
}

// cluster is the files of four replicas, and a client. The database of a replica is beside its data directory.
type cluster struct {
	*testcluster.Cluster
	t      *testing.T
	opened []embedded
	client *client.Client
	sent   atomic.Int64 // updates, each of which appends to a key of its own

	crashing bool // all replicas may be killed at once
}

// newCluster creates a cluster with a checkpoint every 8 ordinals, unless edit changes that.
func newCluster(t *testing.T, edit func(*config.Limits)) *cluster {
	t.Helper()
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	files := testcluster.New(t, testcluster.Options{F: 1, Configure: func(c *config.Cluster, n *config.Node) {
		c.AnyReader, n.Admin.Listen = true, config.AdminOff
		c.Limits.CheckpointOrdinals, c.Limits.OrdinalWindow = 8, 8
		if edit != nil {
			edit(&c.Limits)
		}
	}})
	return &cluster{Cluster: files, t: t}
}

// connect waits until all replicas in this process run, and creates the client.
func (c *cluster) connect() {
	c.t.Helper()
	for _, e := range c.opened {
		must(c.t, e.Ready(within(c.t)))
	}
	c.client = c.Dial(0)
}

// submit starts count updates of a size, four at a time. wait returns when all were executed.
func (c *cluster) submit(count, size int) (wait func()) {
	ctx, text := within(c.t), text(size)
	if size == expanded {
		text = []byte(expand)
	}
	var left atomic.Int64
	left.Store(int64(count))
	var clients sync.WaitGroup
	for range 4 {
		clients.Go(func() {
			for left.Add(-1) >= 0 {
				r, err := c.append(ctx, fmt.Appendf(nil, "%08d", c.sent.Add(1)), text)
				if !errors.Is(err, client.ErrResultLost) && string(r.Value) != fmt.Sprint(size) {
					c.t.Errorf("result %q, want %d: %v", r.Value, size, err)
				}
			}
		})
	}
	return clients.Wait
}

// append submits an update. After a crash of all replicas, fewer than f+1 may have its result, so it then reads the
// key instead, and returns client.ErrResultLost if the update is there.
func (c *cluster) append(ctx context.Context, key, text []byte) (client.Result, error) {
	payload := slices.Concat(key, []byte("+"), text)
	if !c.crashing {
		return c.client.Submit(ctx, payload)
	}
	brief := func() context.Context {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		c.t.Cleanup(cancel)
		return ctx
	}
	r, err := c.client.Submit(brief(), payload)
	for errors.Is(err, client.ErrOverloaded) && !errors.Is(err, client.ErrOutcomeUnknown) && ctx.Err() == nil {
		r, err = c.client.Submit(brief(), payload) // it was not sent, because numbers need a quorum
	}
	if unknown := new(client.OutcomeUnknownError); errors.As(err, &unknown) {
		for err != nil && !errors.Is(err, client.ErrResultLost) && ctx.Err() == nil {
			if a, err := c.client.Query(brief(), key); err == nil && len(a.Value) > 0 {
				return r, client.ErrResultLost
			}
			var again api.Result
			again, err = c.client.Conn().Resume(brief(), unknown.Seq, payload)
			r.Value = again.Value
		}
	}
	return r, err
}

// census counts the keys by how often their update was applied.
type census struct{ Once, Other, Bytes int64 }

func takeCensus(s kv.Store) (c census) {
	_ = s.View(func(tx *bolt.Tx) error {
		return tx.Bucket([]byte("data")).ForEach(func(_, value []byte) error {
			if c.Bytes += int64(len(value)); bytes.Count(value, []byte(".")) == 1 {
				c.Once++
			} else {
				c.Other++
			}
			return nil
		})
	})
	return c
}

// exactlyOnce checks that a database has the effect of each update once.
func (c *cluster) exactlyOnce(when string, got census) {
	c.t.Helper()
	if got.Once != c.sent.Load() || got.Other != 0 {
		c.t.Fatalf("%s: %+v after %d updates", when, got, c.sent.Load())
	}
}
