package health_test

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/primetest"
)

// stickyApp has no state. It is an app.Interrupter, as the manual asks of an application that may block.
type stickyApp struct {
	blocked, restoring, interrupted atomic.Bool
	perRecord                       atomic.Int64 // nanoseconds
}

func (a *stickyApp) wait() {
	for a.blocked.Load() && !a.interrupted.Load() {
		<-time.After(10 * time.Millisecond)
	}
}

func (a *stickyApp) Deliver(batch []app.Record) [][]byte {
	a.wait()
	for range batch {
		if !a.interrupted.Load() {
			<-time.After(time.Duration(a.perRecord.Load()))
		}
	}
	return make([][]byte, len(batch))
}

func (a *stickyApp) Restore(from io.Reader) error {
	a.restoring.Store(true)
	a.wait()
	_, err := io.Copy(io.Discard, from)
	return err
}

func (a *stickyApp) Snapshot() (app.Snapshot, error) { return app.Bytes([]byte{0}), nil }
func (a *stickyApp) Interrupt()                      { a.interrupted.Store(true) }

func newStickyApp(int, string) (*stickyApp, error) { return new(stickyApp), nil }

// clientAt returns a new listed client that waits for its home replica instead of failing over.
func clientAt[A app.Application](t *testing.T, c *primetest.Cluster[A], id int) *client.Client {
	t.Helper()
	cfg := client.FromCluster(c.Config(), c.ClientKey())
	cfg.Home, cfg.Retry, cfg.Timeout = id, 5*time.Minute, 10*time.Minute
	conn := testcluster.Dial(t, cfg)
	c.Wait("the client to reach its home", func() bool { return conn.Replicas()[id-1].Connected })
	return conn
}

func submitMany(t *testing.T, c *primetest.Cluster[*stickyApp], id, count int) {
	t.Helper()
	conn := clientAt(t, c, id)
	defer conn.Close()
	for range count {
		if _, err := conn.Submit(t.Context(), []byte("update")); err != nil {
			t.Fatal(err)
		}
	}
}

var frequentCheckpoints = primetest.WithConfig(func(c *config.Cluster, _ *config.Node) {
	c.Limits.CheckpointOrdinals, c.Limits.History = 64, 64
})

// A rolling restart waits for /readyz. A long restore is no fault, and must not cause a restart.
//
//make:test-long
func TestNotReadyDuringRestore(t *testing.T) {
	virtual(t, func(t *testing.T) {
		restarted := false
		c := primetest.New(t, func(int, string) (*stickyApp, error) {
			a := new(stickyApp)
			a.blocked.Store(restarted)
			return a, nil
		}, frequentCheckpoints)
		c.Kill(4)
		submitMany(t, c, 1, 300) // more than the peers keep
		c.Checkpoint()
		restarted = true
		c.Restart(4)
		c.Wait("the call of Restore", c.App(4).restoring.Load)
		for range 10 {
			want(t, c.Replica(4), "unavailable", 0)
			<-time.After(15 * time.Second)
		}
		c.App(4).blocked.Store(false)
		<-time.After(time.Second)
		want(t, c.Replica(4), "ok", 1)
	})
}

func TestNotReadyWithAHungApplication(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := primetest.New(t, newStickyApp, primetest.WithReplicasSubmit())
		c.App(4).blocked.Store(true)
		submitMany(t, c, 1, 3)
		<-time.After(11 * time.Second)
		want(t, c.Replica(4), "unhealthy", 0)
		if _, err := c.Replica(4).Submit(t.Context(), nil); !errors.Is(err, prime.ErrOverloaded) {
			t.Errorf("an update for the hung application: %v", err)
		}
		ctx, cancel := context.WithCancel(t.Context()) // a deadline would exempt any update
		time.AfterFunc(time.Second, cancel)
		if _, err := c.Replica(4).Submit(ctx, []byte(host.Filler)); errors.Is(err, prime.ErrOverloaded) {
			t.Errorf("an update that helps an epoch to end: %v", err)
		}
		c.Kill(3)
		submitMany(t, c, 1, 3) // r4 still votes
		c.App(4).blocked.Store(false)
		<-time.After(10 * time.Second)
		want(t, c.Replica(4), "ok", 0)
	})
}
