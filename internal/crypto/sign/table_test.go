package sign

import (
	"crypto/ed25519"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/crypto/edtable"
	"github.com/primebft/prime/internal/proto/wire"
)

// strangeKeys are encodings that no correct replica has for a key: points of small order, some not in their one form,
// and what is no point.
func strangeKeys() (all []ed25519.PublicKey) {
	for point, i := orderEight, 0; i < 8; point, i = point.plus(orderEight), i+1 {
		all = append(all, point.encode())
	}
	for _, low := range []byte{0xed, 0xee, 0xef, 0xf0, 0xff} { // p, p+1 … instead of 0, 1 …
		for _, sign := range []byte{0x7f, 0xff} {
			key := slices.Repeat([]byte{0xff}, 32)
			key[0], key[31] = low, sign
			all = append(all, key)
		}
	}
	return append(all, make([]byte, 32), slices.Repeat([]byte{2}, 32))
}

// TestKnownKeysFollowTheRule: a key with a table accepts what the standard library accepts, whoever has signed it.
func TestKnownKeysFollowTheRule(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	accepted, refused := 0, 0
	same := func(key ed25519.PublicKey, known publicKey, message []byte, sig wire.Signature) {
		t.Helper()
		want := ed25519.Verify(key, message, sig[:])
		if got := known.verify(message, &sig); got != want {
			t.Fatalf("key %x, message %x, signature %x: %v, want %v", key, message, sig, got, want)
		}
		if want {
			accepted++
		} else {
			refused++
		}
	}
	for i := range 40 {
		key := testKey(uint64(i))
		public := key.Public().(ed25519.PublicKey)
		known := newPublicKey(Ed25519{}, public)
		for j := range 10 {
			message := fmt.Append(nil, i, j)
			sig := Ed25519{}.Sign(key, message)
			same(public, known, message, sig)
			same(public, known, append(message, 1), sig)
			bad := sig
			bad[random.IntN(len(bad))] ^= 1 << random.IntN(8)
			same(public, known, message, bad)
			copy(bad[:], sig[:32])
			copy(bad[32:], bytes32(little(sig[32:]).Add(little(sig[32:]), groupOrder))) // S in another form
			same(public, known, message, bad)
		}
		message := []byte("torsion")
		same(public, known, message, twistedSign(key, public, message, orderEight))
		twisted := ed25519.PublicKey(decodePoint(public).plus(orderEight).encode())
		other := newPublicKey(Ed25519{}, twisted)
		for range 8 { // an eighth of them is good
			message = append(message, 'x')
			same(twisted, other, message, twistedSign(key, twisted, message, neutral()))
		}
	}
	for _, key := range strangeKeys() {
		known := newPublicKey(Ed25519{}, key)
		for _, r := range strangeKeys() {
			for i := range 8 {
				var sig wire.Signature
				copy(sig[:], r)
				same(key, known, []byte{byte(i)}, sig)
			}
		}
	}
	if accepted < 500 || refused < 1000 {
		t.Errorf("%d signatures were good and %d were not: too few to compare", accepted, refused)
	}
}

// TestKeyOfOthers: what other packages verify with has the same answers, also for what is no signature at all.
func TestKeyOfOthers(t *testing.T) {
	t.Parallel()
	key := testKey(1)
	k, sig := edtable.NewKey(key.Public().(ed25519.PublicKey)), ed25519.Sign(key, []byte("yes"))
	if !k.Verify([]byte("yes"), sig) {
		t.Error("a signature is refused")
	}
	if k.Verify([]byte("no"), sig) || k.Verify([]byte("yes"), sig[:63]) || k.Verify([]byte("yes"), nil) ||
		edtable.NewKey(nil).Verify([]byte("yes"), sig) {
		t.Error("what is no signature is believed")
	}
}

func BenchmarkKey(b *testing.B) {
	key, message := testKey(1), make([]byte, statementSize)
	sig, public := Ed25519{}.Sign(key, message), key.Public().(ed25519.PublicKey)
	for name, k := range map[string]publicKey{
		"plain": plainKey{Ed25519{}, public}, "known": newPublicKey(Ed25519{}, public),
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if !k.verify(message, &sig) {
					b.Fatal("refused")
				}
			}
		})
	}
}
