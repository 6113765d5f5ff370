package succession

import (
	"crypto/ed25519"
	"encoding/json"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/receipt"
)

// A program stores only the newest changes. The current epoch does not need the roster that proves the new r4.
func TestLaterChangesVerifyEarlierReceipt(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		manager, _ := c.Operator()
		trust, err := receipt.LoadTrust(manager.Dir)
		c.must(err)
		c.Replace(4)
		c.WaitConverged()
		own := c.load(4)
		other := c.load(1)
		r := &receipt.Receipt{Cluster: trust.Cluster.ID, Epoch: 2, Ordinal: 1, Index: 1}
		var tree clientwire.Tree
		tree.Build([][]byte{clientwire.AppendContent(nil, &clientwire.Reply{Epoch: 2, Ordinal: 1, Index: 1})})
		for _, cfg := range []prime.Config{other, own} {
			statement := clientwire.AppendStatement(nil, r.Cluster, group.ID(cfg.Node.ID), 1, tree.Root())
			r.Signatures = append(r.Signatures,
				client.Signature{Replica: cfg.Node.ID, Count: 1, Signature: [64]byte(ed25519.Sign(cfg.Key, statement))})
		}
		c.renewKeys(4)
		vtime.Elapse(5 * time.Second)
		changes, err := receipt.Fetch(t.Context(), c.Config())
		c.must(err)
		text, err := json.Marshal(changes)
		c.must(err)
		c.must(json.Unmarshal(text, &r.Changes))
		if v, err := r.Verify(trust); err != nil || v.Epoch != 2 {
			t.Errorf("%+v, %v", v, err)
		}
	})
}
