package replica

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/proto/group"
)

// TestDoubtLastsUntilItIsAnswered: a replica that may have forgotten what it signed signs nothing while nobody tells
// it, however long that takes.
func TestDoubtLastsUntilItIsAnswered(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	cfg := silentCluster(t)
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		o := newOpening(Options{Log: slog.New(slog.DiscardHandler)})
		if err := o.openDir(cfg, nil); err != nil {
			t.Fatal(err)
		}
		defer o.close()
		changes, err := o.dir.Chain()
		if err != nil {
			t.Fatal(err)
		}
		l, err := (&Replica{opening: o, changes: changes}).newLifecycle(cfg, membership.Plan{})
		if err != nil {
			t.Fatal(err)
		}
		l.Self = func() membership.Self {
			return membership.Self{Memory: &host.Memory{Self: group.ID(cfg.Node.ID), Group: group.MustNew(1, 0)}}
		}
		l.Obey = func(out *membership.Output) bool { return out.Memory == host.Complete || out.Memory == host.Assumed }
		if l.Run(ctx); ctx.Err() == nil {
			t.Error("it begins, and nobody has answered")
		}
	})
}

// silentCluster is the configuration of r2 in a cluster whose replicas take connections and answer nothing.
func silentCluster(t *testing.T) config.Config {
	t.Helper()
	c := testcluster.New(t, testcluster.Options{F: 1})
	hangUp := func(l net.Listener) {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			conn.Close()
		}
	}
	for id := 1; id <= 4; id++ {
		peers, clients := c.Listeners(id)
		go hangUp(peers)
		go hangUp(clients)
	}
	return c.Load(2)
}
