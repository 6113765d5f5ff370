package client_test

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestBatchesAreRetriedInParts: the home replica drops members of each batch, and the next one knows no batches.
func TestBatchesAreRetriedInParts(t *testing.T) { vtime.Test(t, testBatchesAreRetriedInParts) }

func testBatchesAreRetriedInParts(t *testing.T) {
	cluster := gatewaytest.New(t, four(), func(id group.ID, cfg *gateway.Config) {
		if cfg.SignedUpdates = true; id != 2 {
			cfg.BatchUpdates = 16
		}
	})
	var members atomic.Int64
	cluster.Replicas[0].OnSubmit = func(u wire.Update) error {
		if !u.Signed() {
			members.Add(1)
		}
		if u.Seq%5 < 3 {
			return gatewaytest.ErrSwallow
		}
		return nil
	}
	cfg := configOf(cluster, "alice")
	cfg.SignedUpdates, cfg.Receipts = true, true
	c := dial(t, cfg)
	all(t, c)
	var pending []*client.Pending
	for i := range 300 {
		p, err := c.SubmitAsync(t.Context(), fmt.Append(nil, i), client.Via(1))
		if err != nil {
			t.Fatal(err)
		}
		pending = append(pending, p)
	}
	for i, p := range pending {
		if r, err := p.Result(); err != nil || string(r.Value) != fmt.Sprint("ok:", i) || r.Signed == nil {
			t.Fatalf("update %d: %+v, %v", i, r, err)
		}
	}
	if cluster.Executed() != len(pending) || members.Load() == 0 {
		t.Errorf("%d updates executed; %d shared a signature", cluster.Executed(), members.Load())
	}
}
