package kernel

import (
	"crypto/ed25519"
	"encoding/binary"

	"github.com/primebft/prime/internal/proto/wire"
)

// PrivateKey is the key that belongs to a name.
func PrivateKey(name string, real bool) ed25519.PrivateKey {
	seed := make([]byte, ed25519.SeedSize)
	copy(seed, name)
	if real {
		return ed25519.NewKeyFromSeed(seed)
	}
	return append(seed, seed...) // a private key ends with the public one
}

// Checksum is a signature scheme for simulations in which no replica forges signatures. It identifies the signer and
// the message as a real scheme does, and costs almost nothing, but it offers no protection against forgery.
type Checksum struct{}

// Rule implements sign.Scheme.
func (Checksum) Rule() string { return "checksum" }

// Sign implements sign.Scheme.
func (Checksum) Sign(key ed25519.PrivateKey, message []byte) (sig wire.Signature) {
	binary.LittleEndian.PutUint64(sig[:], Mix(key[ed25519.SeedSize:], message))
	return sig
}

// Verify implements sign.Scheme.
func (c Checksum) Verify(key ed25519.PublicKey, message []byte, sig *wire.Signature) bool {
	var want wire.Signature
	binary.LittleEndian.PutUint64(want[:], Mix(key, message))
	return want == *sig
}

// Mix hashes parts to 64 bits, eight bytes at a time.
func Mix(parts ...[]byte) uint64 {
	h := uint64(0x9e3779b97f4a7c15)
	for _, p := range parts {
		h ^= uint64(len(p))
		for ; len(p) >= 8; p = p[8:] {
			h = Scramble(h ^ binary.LittleEndian.Uint64(p))
		}
		for _, b := range p {
			h = Scramble(h ^ uint64(b))
		}
	}
	return h
}

// Scramble is the finaliser of splitmix64.
func Scramble(h uint64) uint64 {
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}
