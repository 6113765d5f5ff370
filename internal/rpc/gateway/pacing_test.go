package gateway_test

import (
	"bytes"
	"crypto/ed25519"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/quota"
)

// The handshake and the whole session of a peer's key count against the uplink, and nothing of a client's.
func TestOnlyPacedKeysAreCharged(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var charged atomic.Int64
		peer := wire.ClientID(gatewaytest.Key("peer").Public().(ed25519.PublicKey))
		c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) {
			cfg.Paced = func(key wire.ClientID) bool { return key == peer }
			cfg.Listed = func(wire.ClientID) bool { return true }
			cfg.Known, cfg.Pacer = new(quota.Known), quota.NewPacer(10e6, func(bytes int) time.Duration {
				charged.Add(int64(bytes))
				return 0
			})
		})
		const replyBytes = 10_000
		for _, name := range []string{"client", "peer"} {
			conn, err := offer(t, c.Replicas[0], name, clientwire.ALPN)
			if vtime.Elapse(time.Millisecond); name == "peer" && charged.Load() < 500 {
				t.Errorf("the peer's handshake was charged %d bytes", charged.Load())
			}
			frames := clientwire.AppendHello(nil, clientwire.Hello{Version: clientwire.Version, Cluster: c.ID})
			for i := range 1000 {
				frames = clientwire.AppendPing(frames, clientwire.KindPing, uint64(i+1))
			}
			if err == nil {
				_, err = conn.Write(frames)
			}
			if err == nil {
				_, err = io.CopyN(io.Discard, conn, replyBytes)
			}
			if got := charged.Load(); err != nil || name == "client" && got != 0 || name == "peer" && got < replyBytes+1000 {
				t.Errorf("%s: charged %d bytes; error: %v", name, got, err)
			}
		}
	})
}

// A session that waits for the pacer ends with its connection, and a handshake at its deadline.
func TestWaitingConnectionsEnd(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var busy atomic.Int64
		c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) {
			cfg.Paced, cfg.Known = func(wire.ClientID) bool { return true }, new(quota.Known)
			cfg.Listed = cfg.Paced
			cfg.Pacer = quota.NewPacer(10e6, func(int) time.Duration { return time.Duration(busy.Load()) })
		})
		conn, err := offer(t, c.Replicas[0], "peer", clientwire.ALPN)
		busy.Store(int64(time.Hour))
		if err == nil {
			_, err = conn.Write(clientwire.AppendHello(nil, clientwire.Hello{Version: clientwire.Version, Cluster: c.ID}))
		}
		if vtime.Elapse(time.Second); err != nil || c.Replicas[0].Stats().Connections != 1 {
			t.Fatalf("%d sessions; error: %v", c.Replicas[0].Stats().Connections, err)
		}
		conn.Close()
		_, err = offer(t, c.Replicas[0], "peer", clientwire.ALPN)
		vtime.Elapse(time.Second)
		if s := c.Replicas[0].Stats(); err == nil || s.Connections != 0 || s.HalfOpen != 0 {
			t.Errorf("%d sessions and %d handshakes remain; error: %v", s.Connections, s.HalfOpen, err)
		}
	})
}

// A paced session gets its goodbye, even if that has to wait for a moment.
func TestPacedSessionGetsItsGoodbye(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var free atomic.Int64
		c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) {
			cfg.Paced, cfg.Known = func(wire.ClientID) bool { return true }, new(quota.Known)
			cfg.Listed = cfg.Paced
			cfg.Pacer = quota.NewPacer(10e6, func(int) time.Duration { return time.Until(time.Unix(0, free.Load())) })
		})
		conn, err := offer(t, c.Replicas[0], "peer", clientwire.ALPN)
		if err == nil {
			_, err = conn.Write(clientwire.AppendHello(nil, clientwire.Hello{Version: clientwire.Version, Cluster: c.ID}))
		}
		if vtime.Elapse(time.Second); err != nil {
			t.Fatal(err)
		}
		free.Store(time.Now().Add(300 * time.Millisecond).UnixNano())
		go c.Replicas[0].Close()
		if got, _ := io.ReadAll(conn); !bytes.Contains(got, []byte("the replica is stopping")) {
			t.Errorf("got %q", got)
		}
	})
}
