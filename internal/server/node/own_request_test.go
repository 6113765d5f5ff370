package node

import (
	"crypto/ed25519"
	"testing"

	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// The requests have invalid client signatures, so the verifier accepts only one whose updates it skips.
func TestOwnRequestIsNotVerifiedAgain(t *testing.T) {
	m := sign.Membership{Incarnations: make([]uint32, 4), AnyClient: true, ClientAuth: true}
	m.Group, _ = group.New(1, 0)
	var key ed25519.PrivateKey
	for i := range byte(4) {
		key = ed25519.NewKeyFromSeed(append(make([]byte, ed25519.SeedSize-1), i))
		m.Replicas = append(m.Replicas, key.Public().(ed25519.PublicKey))
	}
	ring, err := sign.NewKeyring(m)
	if err != nil {
		t.Fatal(err)
	}
	signer, err := sign.NewSigner(ring, sign.Ed25519{}, 4, key)
	if err != nil {
		t.Fatal(err)
	}
	request := func(payload string) *wire.Envelope {
		u := wire.Update{Client: wire.ClientID{9}, Seq: 1, Payload: []byte(payload), Sig: wire.Signature{1}}
		return wire.NewEnvelope(ring.Header(4), &wire.PreorderRequest{Seq: 1, Updates: []wire.Update{u}})
	}
	verifier, own, other := sign.NewVerifier(ring, sign.Ed25519{}, 4), request("own"), request("other")
	cachingSigner{signer, verifier}.Sign([]*wire.Envelope{own})
	signer.Sign([]*wire.Envelope{other})
	if err := verifier.Verify(own); err != nil {
		t.Errorf("the replica's own request: %v", err)
	}
	if err := verifier.Verify(other); err != sign.BadUpdate {
		t.Errorf("another request with the same key and number: got %v, want %v", err, sign.BadUpdate)
	}
}
