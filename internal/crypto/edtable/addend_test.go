package edtable

import (
	"crypto/ed25519"
	"encoding/binary"
	"math/big"
	"slices"
	"testing"

	fp "github.com/cloudflare/circl/math/fp25519"
)

// extremeValues returns unreduced values that cause the carries which random values practically never cause.
func extremeValues() (values []fp.Elt) {
	const ones = 1<<64 - 1
	for _, low := range []uint64{0, 1, 18, 19, 37, 38, ones - 38, ones - 37, ones - 19, ones - 18, ones} {
		for middle := range uint64(4) {
			for _, high := range []uint64{0, 1<<63 - 1, 1 << 63, ones} {
				var value fp.Elt
				for i, limb := range []uint64{low, -(middle & 1), -(middle >> 1), high} {
					binary.LittleEndian.PutUint64(value[8*i:], limb)
				}
				values = append(values, value)
			}
		}
	}
	return values
}

func bigOf(value fp.Elt) *big.Int {
	slices.Reverse(value[:])
	return new(big.Int).SetBytes(value[:])
}

// The additions pass unreduced values to CIRCL, so each of its versions must be correct for all 256 bits.
func TestFieldArithmeticAtExtremes(t *testing.T) {
	prime := new(big.Int).Sub(new(big.Int).Lsh(big.NewInt(1), 255), big.NewInt(19))
	values := extremeValues()
	for _, x := range values {
		for _, y := range values {
			check := func(name string, result fp.Elt, operation func(z, x, y *big.Int) *big.Int) {
				got, want := element(result), operation(new(big.Int), bigOf(x), bigOf(y))
				if bigOf(fp.Elt(got.Bytes())).Cmp(want.Mod(want, prime)) != 0 {
					t.Fatalf("%s of %v and %v is %v, want %#x", name, x, y, result, want)
				}
			}
			var z fp.Elt
			fp.Mul(&z, &x, &y)
			check("Mul", z, (*big.Int).Mul)
			fp.Add(&z, &x, &y)
			check("Add", z, (*big.Int).Add)
			z = y // double passes its result as an operand
			fp.Sub(&z, &x, &z)
			check("Sub", z, (*big.Int).Sub)
			z = x
			fp.Sqr(&z, &z)
			check("Sqr", z, func(z, x, _ *big.Int) *big.Int { return z.Mul(x, x) })
			plus, minus := x, y
			fp.AddSub(&plus, &minus)
			check("AddSub's sum", plus, (*big.Int).Add)
			check("AddSub's difference", minus, (*big.Int).Sub)
		}
	}
}

// A damaged table stands in for an arithmetic error: the sum leaves the curve, and crypto/ed25519 decides.
func TestSumOffTheCurveFallsBack(t *testing.T) {
	private, message := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), []byte("message")
	key, sig := NewKey(private.Public().(ed25519.PublicKey)), ed25519.Sign(private, message)
	for i := range key.negated.half {
		key.negated.addends[i].plus[8] ^= 1
	}
	if !key.Verify(message, sig) {
		t.Error("a valid signature is rejected")
	}
	if key.Verify([]byte("another message"), sig) {
		t.Error("an invalid signature is accepted")
	}
	if _, ok := new(sum).encode(); ok {
		t.Error("four zero coordinates count as a point")
	}
}
