package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestUrgent: with an hour until a retry, only submission to f+1 at once gets past a replica that swallows.
func TestUrgent(t *testing.T) { vtime.Test(t, testUrgent) }

func testUrgent(t *testing.T) {
	cluster := gatewaytest.New(t, four(), nil)
	cluster.Replicas[0].OnSubmit = func(wire.Update) error { return gatewaytest.ErrSwallow }
	cfg := configOf(cluster, "alice")
	cfg.Retry = time.Hour
	c := dial(t, cfg)
	all(t, c)
	if _, err := c.Submit(context.Background(), []byte("x"), client.Urgent()); err != nil {
		t.Fatal(err)
	}
}

func TestVia(t *testing.T) { vtime.Test(t, testVia) }

func testVia(t *testing.T) {
	cluster := gatewaytest.New(t, four(), nil)
	for _, i := range []int{0, 1, 3} {
		cluster.Replicas[i].OnSubmit = func(wire.Update) error { return gatewaytest.ErrSwallow }
	}
	cfg := configOf(cluster, "alice")
	cfg.Retry = time.Hour
	c := dial(t, cfg)
	all(t, c)
	if _, err := c.Submit(context.Background(), []byte("x"), client.Via(3)); err != nil {
		t.Fatal(err)
	}
}

// A quiet client gets a result from who is asked after the update was executed, and so never from the first it asks.
func TestQuiet(t *testing.T) { vtime.Test(t, testQuiet) }

func testQuiet(t *testing.T) {
	cfg := configOf(gatewaytest.New(t, four(), nil), "alice")
	cfg.Quiet, cfg.Retry = true, 50*time.Millisecond
	c, begun := dial(t, cfg), time.Now()
	if _, err := c.Submit(context.Background(), []byte("x")); err != nil || time.Since(begun) < cfg.Retry {
		t.Fatalf("after %v: %v", time.Since(begun), err)
	}
}
