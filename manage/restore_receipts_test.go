package manage_test

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/receipt"
)

// The history of a restored cluster is complete, so receipts need no warning, no wait, and only one fetch.
func TestReceiptsAfterRestore(t *testing.T) { vtime.Test(t, testReceiptsAfterRestore) }

func testReceiptsAfterRestore(t *testing.T) {
	key := newKey()
	old, _ := running(t, 0, 1, key)
	ctx, c, file := t.Context(), manage.Cluster{Dir: old.Dir}, filepath.Join(t.TempDir(), "backup")
	must(c.Reconfigure(ctx, setting("limits.sessions=20000"), key))
	must(c.Backup(ctx, file, manage.BackupOptions{}))
	fresh := newCluster(t, 1, 1, key)
	c.Dir = fresh.Dir
	must(c.Restore(ctx, file, manage.RestoreOptions{Trust: old.Dir}, key))
	trust := must(receipt.LoadTrust(fresh.Dir))
	testcluster.Start(fresh, open)
	ended, cancel := context.WithCancel(ctx)
	cancel()
	verify := func(r *receipt.Receipt, err error) {
		if t.Helper(); err == nil {
			_, err = r.Verify(trust)
		}
		if err != nil {
			t.Error(err)
		}
	}
	check := func(cfg client.Config) {
		cfg.Receipts = true
		conn := must(client.Dial(ctx, cfg))
		defer conn.Close()
		result := must(conn.Submit(ctx, []byte("b")))
		start := time.Now()
		for _, ctx := range []context.Context{ctx, ended} { // only the cache can answer the second
			verify(receipt.Get(ctx, result))
			verify(receipt.GetFull(ctx, result))
			verify(receipt.GetCompact(ctx, result))
		}
		if took := time.Since(start); took > time.Second {
			t.Errorf("the receipts took %s of virtual time", took)
		}
	}
	check(client.FromCluster(trust.Cluster, testcluster.Key(0)))
	check(client.FromCluster(must(c.Reconfigure(ctx, setting("limits.sessions=30000"), key)).Next, testcluster.Key(1)))
}
