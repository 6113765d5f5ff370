package sign

import (
	"crypto/ed25519"

	"github.com/primebft/prime/internal/crypto/edtable"
	"github.com/primebft/prime/internal/proto/wire"
)

// publicKey verifies signatures of one key that signs often. Many goroutines use it at once.
type publicKey interface {
	verify(message []byte, sig *wire.Signature) bool
}

// newPublicKey returns a key with a table if the scheme is exactly Ed25519, and otherwise one that asks the scheme.
func newPublicKey(s Scheme, key ed25519.PublicKey) publicKey {
	if _, exactly := s.(Ed25519); !exactly {
		return plainKey{s, key}
	}
	return tabledKey{edtable.SharedKey(key)}
}

type plainKey struct {
	scheme Scheme
	key    ed25519.PublicKey
}

func (k plainKey) verify(message []byte, sig *wire.Signature) bool {
	return k.scheme.Verify(k.key, message, sig)
}

type tabledKey struct{ key *edtable.Key }

func (k tabledKey) verify(message []byte, sig *wire.Signature) bool {
	return k.key.Verify(message, sig[:])
}
