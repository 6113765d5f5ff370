package verified_test

import (
	"context"
	"crypto/ed25519"
	"net"
	"testing"
	"time"

	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
)

// TestServing checks that a frontend counts as serving only while it has caught up and is not draining.
func TestServing(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cfg := verifiedtest.Replicas(t, 1, func() net.Listener { return verifiedtest.Listen(t) })[0]
	start := func() *verified.Store {
		s, err := verified.Start(cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close() })
		return s
	}
	s := start()
	for !s.Serving(ctx) {
		if ctx.Err() != nil {
			t.Fatal("a frontend that has caught up is not serving")
		}
	}
	if s.StopServing(); s.Serving(ctx) || s.Barrier(ctx) != nil {
		t.Error("a draining frontend is serving, or takes no more barriers")
	}
	_, cfg.Key, _ = ed25519.GenerateKey(nil)
	if start().Serving(ctx) {
		t.Error("a frontend that cannot catch up is serving")
	}
}
