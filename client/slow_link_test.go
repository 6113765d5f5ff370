package client_test

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/ports"
	"github.com/primebft/prime/internal/sys/vnet"
)

// slowWriter writes 16 KiB per second.
type slowWriter struct{ io.Writer }

func (w slowWriter) Write(b []byte) (int, error) {
	<-time.After(time.Duration(len(b)) * time.Second / (16 << 10))
	return w.Writer.Write(b)
}

// slowUplink returns the address of a relay that accepts only one connection, and forwards its requests slowly.
func slowUplink(t *testing.T, to string) string {
	l, err := ports.Listen()
	if err != nil {
		t.Fatal(err)
	}
	far, err := vnet.Dial(t.Context(), nil, "tcp", to)
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		defer far.Close()
		near, err := l.Accept()
		l.Close()
		if err != nil {
			return
		}
		defer near.Close()
		go func() { _, _ = io.Copy(near, far) }()
		_, _ = io.CopyBuffer(slowWriter{far}, near, make([]byte, 4<<10))
	}()
	return l.Addr().String()
}

// The frame takes 64 s, which exceeds the idle timeouts of the client and of the replica. Pings wait behind it.
func TestLargeUpdateCrossesASlowUplink(t *testing.T) {
	vtime.TestOn(t, memnet.New(), func(t *testing.T) {
		const limit = 1 << 20
		cluster := gatewaytest.New(t, group.MustNew(0, 0), func(_ group.ID, cfg *gateway.Config) {
			cfg.UpdateBytes = limit
		})
		cfg := configOf(cluster, "alice")
		cfg.UpdateBytes, cfg.Retry = limit, 0
		cfg.Replicas[0].Address = slowUplink(t, cfg.Replicas[0].Address)
		ctx, cancel := context.WithTimeout(t.Context(), 70*time.Second)
		defer cancel()
		r, err := dial(t, cfg).Submit(ctx, make([]byte, limit-len("ok:")))
		if err != nil || len(r.Value) != limit {
			t.Fatalf("result of %d bytes, want %d: %v", len(r.Value), limit, err)
		}
	})
}
