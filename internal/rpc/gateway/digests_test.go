package gateway_test

import (
	"crypto/sha256"
	"testing"
	"time"

	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

// A client that never releases its results gets them in full: at once beyond its share, and otherwise after 20 s.
func TestHeldResultsAreLimited(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) { cfg.AllQueueBytes = 8 << 20 })
		p := knock(t, c.Replicas[0], "alice", clientwire.DigestALPN)
		p.send(clientwire.AppendHello(nil, clientwire.Hello{Version: clientwire.Version, Cluster: c.ID}))
		p.send(clientwire.AppendPing(nil, clientwire.KindRelease, clientwire.DigestsOnly))
		p.send(clientwire.AppendPing(nil, clientwire.KindPing, 1))
		for kind := clientwire.KindWelcome; kind != clientwire.KindPong; {
			kind, _ = p.frame()
		}
		began, digests := time.Now(), map[uint64]clientwire.Digest{}
		for seq := range uint64(5) {
			c.Replicas[0].Replies().Put([]reply.Reply{{Key: reply.Key{Client: p.id, Seq: seq + 1}, Ordinal: seq + 1,
				Result: make([]byte, 300<<10)}})
		}
		for results := 0; results < 5; {
			kind, body := p.frame()
			if d, err := clientwire.ParseDigest(body); kind == clientwire.KindDigest && err == nil {
				digests[d.Seq] = d
				continue
			}
			r, content, err := clientwire.ParseResult(body)
			d, held := digests[r.Seq]
			if err != nil || held != (r.Seq <= 3) || held != (time.Since(began) >= 20*time.Second) ||
				held && d.Content != sha256.Sum256(content) {
				t.Fatalf("result %d after %s, with the digest %x: %v", r.Seq, time.Since(began), d.Content, err)
			}
			results++
		}
	})
}
