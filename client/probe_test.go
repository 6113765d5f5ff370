package client_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestFullLaneFailsNoProbe overloads the home of a quiet client, so that its gateway does not read the Ping.
func TestFullLaneFailsNoProbe(t *testing.T) { vtime.Test(t, testFullLaneFailsNoProbe) }

func testFullLaneFailsNoProbe(t *testing.T) {
	cluster := gatewaytest.New(t, four(), func(_ group.ID, cfg *gateway.Config) {
		cfg.UpdateBytes, cfg.ClientBytes = 4<<10, 1 // the smallest lane
	})
	var copies atomic.Int32
	for _, r := range cluster.Replicas[1:] {
		r.OnSubmit = func(wire.Update) error { copies.Add(1); return nil }
	}
	cluster.Replicas[0].OnSubmit = func(u wire.Update) error {
		if string(u.Payload) == "waits" {
			<-t.Context().Done()
		}
		return nil
	}
	cfg := configOf(cluster, "alice")
	cfg.Quiet, cfg.Retry = true, 0
	c := dial(t, cfg)
	all(t, c)
	submit := func(payload string) (executed func()) {
		ctx, cancel := context.WithCancel(t.Context())
		if _, err := c.SubmitAsync(ctx, []byte(payload)); err != nil {
			t.Error(err)
		}
		return cancel
	}
	time.AfterFunc(5*time.Millisecond, submit("sets the usual latency"))
	<-time.After(10 * time.Millisecond)
	time.AfterFunc(120*time.Millisecond, submit("waits"))
	for range 99 {
		submit("waits")
	}
	if <-time.After(300 * time.Millisecond); copies.Load() != 8 {
		t.Errorf("%d of 100 updates were copied, want one burst of 8", copies.Load())
	}
}
