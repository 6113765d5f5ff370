package client_test

import (
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/proto/claim"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

// The home replica drops all updates, including the claim of the next block.
func TestUrgentUpdateDoesNotWaitForARetriedClaim(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		cluster := gatewaytest.New(t, four(), func(_ group.ID, cfg *gateway.Config) { cfg.KeyRuns = 4096 })
		cluster.Replicas[0].OnSubmit = func(wire.Update) error { return gatewaytest.ErrSwallow }
		cfg := configOf(cluster, "alice")
		cfg.Retry = 2 * time.Second
		c := dial(t, cfg)
		all(t, c)
		for range claim.Block - 1 {
			if _, err := c.Reserve(t.Context()); err != nil {
				t.Fatal(err)
			}
			vtime.Elapse(time.Microsecond) // lets the claim start while numbers are left
		}
		began := time.Now()
		if _, err := c.Submit(t.Context(), nil, client.Urgent()); err != nil || time.Since(began) > cfg.Retry/10 {
			t.Errorf("the update took %v: %v", time.Since(began), err)
		}
	})
}
