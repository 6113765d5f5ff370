package gateway_test

import (
	"bytes"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestAllComeBackTogether: when as many clients as a replica serves connect at once, before any has proved its key,
// nobody's handshake gives way to another's.
func TestAllComeBackTogether(t *testing.T) { vtime.Test(t, testAllComeBackTogether) }

func testAllComeBackTogether(t *testing.T) {
	network := config.LAN().Network
	c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) {
		cfg.Conns, cfg.ConnsPerClient, cfg.Handshakes = network.ClientConns, network.ClientConns, network.ClientHandshake
		cfg.HandshakeTimeout = time.Hour
	})
	all := make([]*peer, min(100, network.ClientConns))
	for i := range all {
		all[i] = knock(t, c.Replicas[0], "client")
	}
	wait.Until(t, "all have connected", func() bool { return c.Replicas[0].Stats().HalfOpen == len(all) })
	for _, p := range all {
		_ = p.conn.SetDeadline(time.Now().Add(time.Minute)) // an error shows in the handshake
		p.send(clientwire.AppendHello(nil, clientwire.Hello{Version: clientwire.Version, Cluster: c.ID}))
		if kind, _ := p.frame(); kind != clientwire.KindWelcome {
			t.Fatalf("first frame is of kind %d", kind)
		}
	}
	if s := c.Replicas[0].Stats(); s.Evicted != 0 || s.Refused != 0 || s.Connections != len(all) {
		t.Errorf("%+v", s)
	}
	if network.ClientHandshake < network.ClientConns {
		t.Errorf("%d of %d clients may come back at once", network.ClientHandshake, network.ClientConns)
	}
}

// lines counts what a logger writes.
type lines struct {
	atomic.Int64
	warnings atomic.Int64
}

func (l *lines) Write(b []byte) (int, error) {
	l.warnings.Add(int64(bytes.Count(b, []byte("level=WARN"))))
	l.Add(1)
	return len(b), nil
}

// TestHealthChecks: somebody who looks again and again whether the port takes connections is logged once in a while.
func TestHealthChecks(t *testing.T) { vtime.Test(t, testHealthChecks) }

func testHealthChecks(t *testing.T) {
	var said lines
	c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) {
		cfg.Log = slog.New(slog.NewTextHandler(&said, nil))
	})
	const checks = 50
	for range checks {
		knock(t, c.Replicas[0], "checker").conn.NetConn().Close()
	}
	wait.Until(t, "all are refused", func() bool { return c.Replicas[0].Stats().Refused == checks })
	if n := said.Load(); n < 1 || n > checks/10 || said.warnings.Load() > 0 {
		t.Errorf("%d lines and %d warnings about %d checks", n, said.warnings.Load(), checks)
	}
}
