package succession

import (
	"context"
	"crypto/ed25519"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/backup"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
	"github.com/primebft/prime/receipt"
)

// abandonForce signs a forced change that leaves only r1, after 5 updates. The others return, the change
// expires unused, and the cluster continues. The change contains no new key.
func (c cluster) abandonForce(conn *client.Client) (manage.Cluster, *reconfig.Document) {
	c.add(conn, 5)
	c.Checkpoint() // or the restarts would replay updates, and cause a checkpoint that replaces the one of the change
	c.WaitConverged()
	for id := 2; id <= 4; id++ {
		c.Kill(id)
	}
	manager, d := c.sign(manage.Change{Survivors: true, From: 1, Valid: 10 * time.Second, Edits: sized(0, 0)})
	for id := 2; id <= 4; id++ {
		c.Restart(id)
	}
	vtime.Elapse(20 * time.Second)
	c.add(conn, 20)
	return manager, d
}

func (c cluster) attach(r *receipt.Receipt, d *reconfig.Document) {
	var change receipt.Change
	c.must(change.UnmarshalJSON(d.Encode()))
	r.Changes = append(r.Changes, change)
}

// One Byzantine replica must not make a receipt that passes a verifier with the running configuration, in which f = 1.
func TestOneReplicaCannotForgeReceipt(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		conn := c.Client()
		_, d := c.abandonForce(conn)
		own := c.load(1)
		r := &receipt.Receipt{Cluster: own.Cluster.ID, Epoch: 1, Ordinal: 1, Index: 1, Client: conn.ID(), Seq: 7,
			Result: []byte("paid 1,000,000")}
		var tree clientwire.Tree
		tree.Build([][]byte{clientwire.AppendContent(nil, &clientwire.Reply{Epoch: r.Epoch, Ordinal: r.Ordinal,
			Index: r.Index, Client: r.Client, Seq: r.Seq, Result: r.Result})})
		signature := ed25519.Sign(own.Key, clientwire.AppendStatement(nil, r.Cluster, 1, 1, tree.Root()))
		r.Signatures = []client.Signature{{Replica: 1, Count: 1, Signature: [64]byte(signature)}}
		c.attach(r, d)
		trust, err := receipt.LoadTrust(c.Dir(2))
		c.must(err)
		if v, err := r.Verify(trust); !errors.Is(err, receipt.ErrChain) {
			t.Errorf("an invented result with one signature verifies against a correct replica's directory: %+v", v)
		}
	})
}

// A party with the abandoned file and no key must not prove that an update which is in effect was rolled back.
func TestAbandonedChangeUndoesNoReceipt(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		conn := c.Client()
		_, d := c.abandonForce(conn)
		result, err := conn.Submit(t.Context(), []byte("pay 100"))
		c.must(err)
		r, err := receipt.New(result)
		c.must(err)
		c.attach(r, d)
		trust, err := receipt.LoadTrust(c.Dir(2))
		c.must(err)
		if v, err := r.Verify(trust); err != nil {
			t.Errorf("the update is in effect, but the verdict is %+v: %v", v, err)
		}
	})
}

// One Byzantine replica must not make a backup that passes prime backup check --trust, which prime restore also uses.
func TestOneReplicaCannotForgeBackup(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		manager, d := c.abandonForce(c.Client())
		c.claim(1, d)
		defer c.Kill(1)
		vtime.Elapse(5 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := c.Replica(1).Submit(ctx, []byte("an update that the cluster never saw"))
		c.must(err)
		own := c.load(1)
		c.must(backup.Take(t.Context(), "/m/forged", backup.Options{Cluster: own.Cluster, Since: 1, Fresh: true,
			Key: client.NewKey(), Log: slog.New(slog.DiscardHandler)}))
		if b, err := manage.CheckBackup(t.Context(), "/m/forged", manager.Dir); !errors.Is(err, backup.ErrUntrusted) {
			t.Errorf("a state that only r1 has is trusted; backup %v, error %v", b, err)
		}
	}, primetest.WithReplicasSubmit())
}
