package edtable

import (
	"crypto/sha256"
	"slices"
	"testing"

	"filippo.io/edwards25519/field"
)

// FuzzInvert compares the GCD with the library's inversion, without the check that would hide its defects. Each input
// also stands for a hundred pseudorandom values.
func FuzzInvert(f *testing.F) {
	f.Add([]byte{})
	f.Add(slices.Concat([]byte{0xec}, slices.Repeat([]byte{0xff}, 31))) // -1
	for bit := 0; bit < 255; bit += 2 {
		f.Add(append(make([]byte, bit/8), 1<<(bit%8)))
		f.Add(append(slices.Repeat([]byte{0xff}, bit/8), 1<<(bit%8)-1))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		var value [32]byte
		copy(value[:], input)
		for range 100 {
			var z, want, checked field.Element
			want.Invert(decode(&z, &value))
			invert(&checked, &z)
			if got := gcdInverse(&z); got.Equal(&want) != 1 || checked.Equal(&want) != 1 {
				t.Fatalf("1/%x is %x, and %x after the check; want %x", value, got.Bytes(), checked.Bytes(), want.Bytes())
			}
			value = sha256.Sum256(value[:])
		}
	})
}
