package sign

import (
	"crypto/sha256"
	"errors"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/crypto/edtable"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestBusyClientsGetTables: whether its updates come from the client port or in a peer's request, a busy client's key
// gets a table, and forged updates are still refused. A replica's own key has a table already.
func TestBusyClientsGetTables(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 0, Ed25519{}, func(m *Membership) { m.ClientAuth = true })
	for name, check := range map[string]func(*Verifier, wire.Update) error{
		"client port": func(v *Verifier, u wire.Update) error { return v.VerifyUpdate(2, &u) },
		"request": func(v *Verifier, u wire.Update) error {
			return v.Verify(c.one(2, &wire.PreorderRequest{Seq: u.Seq, Updates: []wire.Update{u}}))
		},
	} {
		v := c.verifier()
		if v.clients != c.verifier().clients {
			t.Error("each verifier has its own tables")
		}
		v.clients = new(edtable.Cache)                // other tests use the shared one
		for tables, seed := range []uint64{1, 1000} { // r2's key, then a client's
			for seq := uint64(1); seq <= 40; seq++ {
				if err := check(v, c.update(testKey(seed), seq)); err != nil {
					t.Fatalf("%s, key %d, update %d: %v", name, seed, seq, err)
				}
			}
			forged := c.update(testKey(seed), 41)
			forged.Seq++
			if err := check(v, forged); err == nil || v.clients.Len() != tables {
				t.Errorf("%s, key %d: %d tables, want %d; forged update: %v", name, seed, v.clients.Len(), tables, err)
			}
		}
	}
}

// The digest of a large payload is kept for the reply. The verifier never relies on one that an update already has.
func TestLargePayloadKeepsItsSum(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 0, Ed25519{}, func(m *Membership) { m.ClientAuth = true })
	v, key := c.verifier(), testKey(1000)
	batch := wire.Batch{{Client: clientID(key), Seq: 1, Payload: make([]byte, keptSumBytes)}}
	SignBatch(c.scheme, key, c.keyring.Cluster(), batch)
	e := c.one(2, &wire.PreorderRequest{Seq: 1, Updates: slices.Clone(batch)})
	if err := errors.Join(v.VerifyBatch(2, batch), v.Verify(e)); err != nil {
		t.Fatal(err)
	}
	for _, u := range []wire.Update{batch[0], e.Msg.(*wire.PreorderRequest).Updates[0]} {
		if u.Sum == nil || *u.Sum != sha256.Sum256(u.Payload) {
			t.Errorf("the digest is %v", u.Sum)
		}
	}
	batch[0].Payload[0]++
	if err := v.VerifyBatch(2, batch); err != BadUpdate {
		t.Errorf("a modified payload with the old digest: %v", err)
	}
}
