package primetest_test

import (
	"crypto/ed25519"
	"errors"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
	"github.com/primebft/prime/receipt"
)

// r1 and r2 are replaced, one after the other, as the manual says to do after an intrusion. The cluster never has more
// than one faulty replica. A receipt that only their retired keys have signed must not verify against the newest files.
func TestReceiptOfRetiredKeysIsRefused(t *testing.T) {
	vtime.Test(t, testReceiptOfRetiredKeysIsRefused)
}

func testReceiptOfRetiredKeysIsRefused(t *testing.T) {
	c := primetest.New(t, func(int, string) (*app.Map, error) {
		return app.NewMap(func(map[string]string, app.Record) []byte { return []byte("OK") }, nil), nil
	})
	first := c.Config()
	var retired []ed25519.PrivateKey
	for id := 1; id <= 2; id++ {
		cfg, err := prime.LoadConfig(c.Dir(id))
		if err != nil {
			t.Fatal(err)
		}
		retired = append(retired, cfg.Key)
		c.Replace(id)
		c.WaitConverged()
	}
	result, err := c.Client().Submit(t.Context(), []byte("x"))
	if err != nil {
		t.Fatal(err)
	}
	genuine, err := receipt.GetFull(t.Context(), result)
	if err != nil {
		t.Fatal(err)
	}

	signedBy := func(keys ...ed25519.PrivateKey) *receipt.Receipt {
		r := &receipt.Receipt{Cluster: first.ID, Epoch: 1, Ordinal: 1, Index: 1, Client: genuine.Client, Seq: 5,
			Result: []byte("never executed"), Configuration: &first, Changes: genuine.Changes}
		var tree clientwire.Tree
		tree.Build([][]byte{clientwire.AppendContent(nil, &clientwire.Reply{Epoch: r.Epoch, Ordinal: r.Ordinal,
			Index: r.Index, Client: r.Client, Seq: r.Seq, Result: r.Result})})
		for i, key := range keys {
			statement := clientwire.AppendStatement(nil, r.Cluster, group.ID(i+1), 1, tree.Root())
			r.Signatures = append(r.Signatures,
				client.Signature{Replica: i + 1, Count: 1, Signature: [64]byte(ed25519.Sign(key, statement))})
		}
		return r
	}
	operator, _ := c.Operator()
	for name, dir := range map[string]string{"the operator's directory": operator.Dir, "r3's data directory": c.Dir(3)} {
		trust, err := receipt.LoadTrust(dir)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := genuine.Verify(trust); err != nil {
			t.Fatalf("control: a genuine receipt fails against %s: %v", name, err)
		}
		if _, err := signedBy(retired[0], client.NewKey()).Verify(trust); err == nil {
			t.Fatalf("control: one retired key is enough for %s", name)
		}
		if v, err := signedBy(retired...).Verify(trust); !errors.Is(err, receipt.ErrRetired) {
			t.Errorf("%s, of epoch %d, and a receipt of retired keys: %+v, %v", name, trust.Cluster.Epoch, v, err)
		}
		trust.AcceptRetiredKeys = true
		if _, err := signedBy(retired...).Verify(trust); err != nil {
			t.Errorf("%s, if retired keys are accepted: %v", name, err)
		}
	}
}
