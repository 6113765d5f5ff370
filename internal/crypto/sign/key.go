package sign

import (
	"crypto/ed25519"

	"github.com/primebft/prime/internal/proto/wire"
)

// Key verifies Ed25519 signatures of one key that signs often: three times as fast as the standard library does, and
// by the same rule. It keeps 165 KB for that. Many goroutines may use it at once.
type Key struct{ key publicKey }

// NewKey takes about as long as 20 verifications.
func NewKey(key ed25519.PublicKey) *Key { return &Key{newPublicKey(Ed25519{}, key)} }

// Verify reports whether a signature is that of the key under a message.
func (k *Key) Verify(message, signature []byte) bool {
	return len(signature) == ed25519.SignatureSize && k.key.verify(message, (*wire.Signature)(signature))
}
