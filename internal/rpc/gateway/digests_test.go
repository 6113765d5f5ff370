package gateway_test

import (
	"crypto/sha256"
	"testing"
	"time"

	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

func askForDigests(t *testing.T, c *gatewaytest.Cluster) *peer {
	p := knock(t, c.Replicas[0], "alice", clientwire.DigestALPN)
	p.send(clientwire.AppendHello(nil, clientwire.Hello{Version: clientwire.Version, Cluster: c.ID}))
	p.send(clientwire.AppendPing(nil, clientwire.KindRelease, clientwire.DigestsOnly))
	p.send(clientwire.AppendPing(nil, clientwire.KindPing, 1))
	for kind := clientwire.KindWelcome; kind != clientwire.KindPong; {
		kind, _ = p.frame()
	}
	return p
}

// A client that never releases its results gets them in full: at once beyond its share, and otherwise after 20 s.
func TestHeldResultsAreLimited(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) { cfg.AllQueueBytes = 8 << 20 })
		p := askForDigests(t, c)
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

// A faulty sender can have an update ordered again after the cache has evicted its result. Refusals would then make the
// client give up a result that the replicas hold.
func TestHeldResultAnswersADuplicate(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := gatewaytest.New(t, one(), nil)
		p, store, result := askForDigests(t, c), c.Replicas[0].Replies(), make([]byte, 1<<20)
		store.Put([]reply.Reply{{Key: reply.Key{Client: p.id, Seq: 1}, Ordinal: 1, Result: result}})
		if kind, _ := p.frame(); kind != clientwire.KindDigest {
			t.Fatalf("frame of kind %d, want a Digest", kind)
		}
		for seq := range uint64(70) {
			store.Put([]reply.Reply{{Key: reply.Key{Seq: seq}, Ordinal: 2 + seq, Result: result}})
		}
		began := time.Now()
		store.Refuse([]effect.Refusal{{Client: p.id, Seq: 1, Why: effect.Duplicate}})
		if kind, _ := p.frame(); kind != clientwire.KindResult || time.Since(began) > time.Second {
			t.Errorf("frame of kind %d after %s, want the Result", kind, time.Since(began))
		}
	})
}
