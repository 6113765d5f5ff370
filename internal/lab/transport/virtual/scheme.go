package virtual

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha512"
)

// scheme stands for Ed25519, which would take most of the time of a world: a hash of the public key and what is
// signed. Whoever changes a message in one of these worlds does not compute another one.
type scheme struct{}

func (scheme) Sign(key ed25519.PrivateKey, statement []byte) []byte {
	return mark(key.Public().(ed25519.PublicKey), statement)
}

func (scheme) Verify(key ed25519.PublicKey, statement, signature []byte) bool {
	return bytes.Equal(mark(key, statement), signature)
}

func mark(key ed25519.PublicKey, statement []byte) []byte {
	sum := sha512.Sum512(append(bytes.Clone(key), statement...))
	return sum[:]
}
