package succession

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

// pausableKey keeps its client from connecting, so that it misses epochs.
type pausableKey struct {
	crypto.Signer
	paused atomic.Bool
}

func (k *pausableKey) Sign(random io.Reader, message []byte, o crypto.SignerOpts) ([]byte, error) {
	if k.paused.Load() {
		return nil, errors.New("paused")
	}
	return k.Signer.Sign(random, message, o)
}

func (c cluster) dialPausable(edit func(*client.Config)) (*client.Client, *pausableKey) {
	cfg, key := client.FromCluster(c.Config(), c.ClientKey()), &pausableKey{Signer: c.ClientKey()}
	cfg.Key, cfg.Log = key, slog.New(slog.DiscardHandler)
	if edit != nil {
		edit(&cfg)
	}
	conn, err := client.Dial(c.t.Context(), cfg)
	c.must(err)
	c.t.Cleanup(func() { _ = conn.Close() })
	return conn, key
}

// stopReplicas is like keepOnly, but does not wait for ordinals that were rolled back.
func (c cluster) stopReplicas(ids ...int) {
	vtime.Elapse(time.Second)
	for _, id := range ids {
		c.must(c.Replica(id).Close())
		c.Kill(id)
	}
}

// rollBackToCopies copies all data directories, calls later, and restarts the replicas from the copies.
func (c cluster) rollBackToCopies(later func()) {
	whileStopped := func(do func(dir, copied string)) {
		c.stopReplicas(c.IDs()...)
		for _, id := range c.IDs() {
			do(c.Dir(id), fmt.Sprint(root, "/copy", id))
		}
		for _, id := range c.IDs() {
			c.Restart(id)
		}
		vtime.Elapse(20 * time.Second)
	}
	whileStopped(c.copyTree)
	later()
	whileStopped(func(dir, copied string) {
		c.must(vfs.RemoveAll(dir))
		c.must(vfs.Rename(copied, dir))
	})
}

func (c cluster) wantQueryError(when string, conn *client.Client, want error) {
	c.t.Helper()
	if _, err := conn.Query(c.t.Context(), nil); !errors.Is(err, want) || !errors.Is(conn.Err(), want) {
		c.t.Errorf("%s, Query returns %v and Err %v, want %v", when, err, conn.Err(), want)
	}
}

func (c cluster) changeSessions(sessions int) {
	manager, key := c.Operator()
	c.succeeds(manager.Reconfigure(c.limit(time.Minute), settingChange(fmt.Sprint("limits.sessions=", sessions)), key))
	vtime.Elapse(5 * time.Second)
}

// The floor and the error outlast ordinary epochs, also missed ones, and end with a forced epoch, also a missed one.
//
//make:test-long
func TestClientDetectsRestoredCopies(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		reader, _ := c.dialPausable(nil)
		watcher, _ := c.dialPausable(nil)
		idle, idleKey := c.dialPausable(nil)
		absent, absentKey := c.dialPausable(nil)
		epochless, _ := c.dialPausable(func(cfg *client.Config) { cfg.Epoch = 0 })
		var last client.Answer
		c.rollBackToCopies(func() {
			c.add(idle, 60)
			for _, conn := range []*client.Client{reader, absent, epochless, watcher} {
				var err error
				last, err = conn.Query(t.Context(), nil)
				c.must(err)
			}
		})
		c.wantQueryError("after the rollback", reader, client.ErrGivenUp)
		c.wantQueryError("without an epoch", epochless, client.ErrGivenUp)
		if _, err := watcher.QueryAfter(t.Context(), last.Ordinal, nil); !errors.Is(err, client.ErrGivenUp) {
			t.Errorf("QueryAfter returns %v", err)
		}
		_, err := reader.Submit(t.Context(), []byte("add"))
		final := api.OutcomeOf(err, false) == api.NotExecuted && !api.Retryable(err, false)
		if !errors.Is(err, client.ErrGivenUp) || !final {
			t.Errorf("Submit returns %v", err)
		}
		c.wantQueryError("in a new client", c.Client(), nil)

		absentKey.paused.Store(true)
		c.changeSessions(20000)
		c.changeSessions(30000)
		absentKey.paused.Store(false)
		c.wantQueryError("after ordinary epochs", reader, client.ErrGivenUp)
		idleKey.paused.Store(true) // its sessions continue, but it cannot ask for the kinds of the epochs
		if _, err := idle.Query(c.limit(time.Second), nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("while the kinds of the epochs are unavailable, Query returns %v", err)
		}
		idleKey.paused.Store(false)
		c.wantQueryError("at the first read after ordinary epochs", idle, client.ErrGivenUp)
		c.wantQueryError("after missed ordinary epochs", absent, client.ErrGivenUp)
		c.wantQueryError("in an epoch of unknown kind", epochless, nil)

		absentKey.paused.Store(true)
		c.stopReplicas(3, 4)
		c.force(manage.Change{Absent: []int{3, 4}})
		c.Restart(3)
		c.Restart(4)
		vtime.Elapse(30 * time.Second)
		c.wantQueryError("after a forced epoch", reader, nil)
		c.changeSessions(40000)
		absentKey.paused.Store(false)
		vtime.Elapse(30 * time.Second)
		c.wantQueryError("after a missed forced epoch", absent, nil)
		c.wantCount(reader, 0)
	})
}

// A reset reuses ordinals, and raises no alarm even in a client that misses its epoch.
func TestResetEndsTheClientsFloor(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		present, _ := c.dialPausable(nil)
		absent, absentKey := c.dialPausable(nil)
		epochless, _ := c.dialPausable(func(cfg *client.Config) { cfg.Epoch = 0 })
		conns := []*client.Client{present, absent, epochless}
		for _, conn := range conns {
			c.add(conn, 20)
		}
		absentKey.paused.Store(true)
		c.restartInto(2, c.IDs()...)
		c.wantQueryError("after the reset", present, nil)
		c.restartInto(3, 1) // a key rotation
		absentKey.paused.Store(false)
		for i, conn := range conns {
			c.wantQueryError(fmt.Sprint("in client ", i), conn, nil)
		}
	}, primetest.WithConfig(func(c *config.Cluster, n *config.Node) {
		c.Reset, n.Storage.Mode = config.ResetAutomatic, config.StorageEphemeral
	}))
}
