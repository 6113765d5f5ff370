package sign

import (
	"crypto/ed25519"
	"crypto/sha512"
	"math/big"
	"math/rand/v2"
	"slices"
	"testing"

	"filippo.io/edwards25519"

	"github.com/primebft/prime/internal/crypto/edtable"
)

// TestTablesAgreeAtTheEdges compares tables with the standard library: keys and R with every component of small order,
// in every encoding that there is of them, and S beyond the order.
func TestTablesAgreeAtTheEdges(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	random := rand.NewChaCha8([32]byte{1})
	scalar := func() *edwards25519.Scalar {
		b := make([]byte, 64)
		_, _ = random.Read(b)
		s, _ := edwards25519.NewScalar().SetUniformBytes(b)
		return s
	}
	one, _ := edwards25519.NewScalar().SetCanonicalBytes(append([]byte{1}, make([]byte, 31)...))
	minusOne := edwards25519.NewScalar().Negate(one)
	small := map[string]*edwards25519.Point{}
	for len(small) < 8 {
		b := make([]byte, 32)
		_, _ = random.Read(b)
		if p, err := new(edwards25519.Point).SetBytes(b); err == nil {
			q := new(edwards25519.Point).ScalarMult(minusOne, p)
			small[string(q.Add(q, p).Bytes())] = q
		}
	}
	prime := new(big.Int).Sub(new(big.Int).Lsh(big.NewInt(1), 255), big.NewInt(19))
	order, _ := new(big.Int).SetString("7237005577332262213973186563042994240857116359379907606001950938285454250989", 10)
	type known struct {
		secret *edwards25519.Scalar
		bytes  []byte
	}
	var all []known
	for y := range 19 { // y beyond the prime, with either sign
		b := addLittleEndian(append([]byte{byte(y)}, make([]byte, 31)...), prime)
		all = append(all, known{edwards25519.NewScalar(), b}, known{edwards25519.NewScalar(), append(b[:31:31], b[31]|128)})
	}
	for text, p := range small {
		s, other := scalar(), []byte(text)
		other[31] ^= 128
		mixed := new(edwards25519.Point).ScalarBaseMult(s)
		all = append(all, known{edwards25519.NewScalar(), []byte(text)}, known{edwards25519.NewScalar(), other},
			known{s, mixed.Add(mixed, p).Bytes()})
	}
	cases, good := 0, 0
	for _, key := range all {
		tabled := edtable.NewKey(key.bytes)
		for _, r := range all {
			for n := range 4 {
				message := []byte{byte(n)}
				sum := sha512.Sum512(slices.Concat(r.bytes, key.bytes, message))
				k, _ := edwards25519.NewScalar().SetUniformBytes(sum[:])
				s := k.MultiplyAdd(k, key.secret, r.secret).Bytes()
				for _, s := range [][]byte{s, addLittleEndian(s, order)} {
					sig := slices.Concat(r.bytes, s)
					want := ed25519.Verify(key.bytes, message, sig)
					if tabled.Verify(message, sig) != want {
						t.Fatalf("key %x, signature %x: the standard library says %v", key.bytes, sig, want)
					}
					if cases++; want {
						good++
					}
				}
			}
		}
	}
	t.Logf("%d signatures, %d of them valid", cases, good)
}

// addLittleEndian returns b plus n, in as many bytes.
func addLittleEndian(b []byte, n *big.Int) []byte {
	b = slices.Clone(b)
	slices.Reverse(b)
	new(big.Int).Add(new(big.Int).SetBytes(b), n).FillBytes(b)
	slices.Reverse(b)
	return b
}
