package replica

import (
	"testing"

	"github.com/primebft/prime/internal/rpc/operator"
)

// TestEachCheckpointIsSignedOnce: however often anybody asks. What is not stable yet is signed when it is.
func TestEachCheckpointIsSignedOnce(t *testing.T) {
	t.Parallel()
	var all attestations
	signed := 0
	sign := func() operator.Attested {
		signed++
		return operator.Attested{Signature: []byte{byte(signed)}}
	}
	for ordinal := range uint64(3 * mostAttested) {
		all.of(ordinal, func() operator.Attested { return operator.Attested{} })
		for range 3 {
			if said := all.of(ordinal, sign); len(said.Signature) != 1 || said.Signature[0] != byte(ordinal+1) {
				t.Fatalf("ordinal %d has signature %v", ordinal, said.Signature)
			}
		}
	}
	if len(all.signed) != mostAttested {
		t.Errorf("%d signatures are remembered", len(all.signed))
	}
}
