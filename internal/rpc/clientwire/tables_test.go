package clientwire

import (
	"crypto/ed25519"
	"testing"

	"github.com/primebft/prime/internal/proto/wire"
)

// TestVerifiersShareTables: the key of a replica gets one table for all clients of a process. The test is not parallel,
// because other tests use the same cache.
func TestVerifiersShareTables(t *testing.T) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	var tree Tree
	var proof Proof
	tree.Build([][]byte{[]byte("reply")})
	tree.Prove(0, &proof)
	proof.Sig = wire.Signature(ed25519.Sign(private, AppendStatement(nil, [32]byte{}, 1, 1, tree.Root())))
	before := replicaKeys.Len()
	for range 70 {
		v := Verifier{Replica: 1, Key: public}
		if !v.Verify([]byte("reply"), &proof) || v.Verify([]byte("forged"), &proof) {
			t.Fatal("a signed reply is refused, or a forged one accepted")
		}
	}
	if got := replicaKeys.Len() - before; got != 1 {
		t.Errorf("%d new tables, want 1", got)
	}
}
