package replica

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/lab/transport/transporttest"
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
	c := config.Cluster{Name: "test", F: 1, Auth: config.AuthReplica, AnyClient: true, Limits: config.DefaultLimits()}
	for i := range 4 {
		r := config.Replica{ID: i + 1}
		for _, address := range []*string{&r.PeerAddress, &r.ClientAddress} {
			l := transporttest.Listen(t)
			*address = l.Addr().String()
			go func() {
				for {
					c, err := l.Accept()
					if err != nil {
						return
					}
					c.Close()
				}
			}()
		}
		c.Replicas = append(c.Replicas, r)
	}
	n := config.Local()
	n.Storage.Mode = config.StorageDurable
	dir := filepath.Join(t.TempDir(), "cluster")
	if _, err := config.Create(dir, c, n); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(filepath.Join(dir, "r2"))
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}
