package client_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

// The payload changes between its numbering and its signature. A second pass of SHA-256 would see that.
func TestPayloadIsHashedOnce(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		original := bytes.Repeat([]byte("x"), 60_000)
		var reused atomic.Bool
		cluster := gatewaytest.New(t, four(), func(_ group.ID, cfg *gateway.Config) {
			cfg.SignedUpdates = true
			cfg.Verify = func(b wire.Batch) bool {
				u := b[0]
				u.Payload = original
				reused.Store(ed25519.Verify(u.Client[:], wire.UpdateStatement(cfg.Cluster, &u), u.Sig[:]))
				return false
			}
		})
		cfg := configOf(cluster, "alice")
		cfg.SignedUpdates = true
		c, payload := dial(t, cfg), bytes.Clone(original)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, _ = c.Submit(ctx, payload, client.Noted(func(uint64) error { clear(payload); return nil }))
		if !reused.Load() {
			t.Error("the signature does not cover the digest that the client already had")
		}
	})
}
