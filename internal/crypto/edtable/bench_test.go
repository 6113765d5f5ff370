package edtable

import (
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"testing"
)

// BenchmarkVerify verifies different signatures in turn. With many keys, the tables do not fit in the CPU's caches,
// which is the usual case in a replica.
func BenchmarkVerify(b *testing.B) {
	type signed struct {
		key          *Key
		message, sig []byte
	}
	const signatures = 4096
	for _, c := range []struct{ keys, width, stride int }{
		{1, keyWidth, 1}, {1, smallWidth, smallStride}, {240, keyWidth, 1}, {240, smallWidth, smallStride},
	} {
		keys := c.keys
		all := make([]signed, signatures)
		for k := range keys {
			public, private, err := ed25519.GenerateKey(nil)
			if err != nil {
				b.Fatal(err)
			}
			key := newKey(public, c.width, c.stride)
			for i := k; i < signatures; i += keys {
				message := binary.BigEndian.AppendUint64(nil, uint64(i))
				all[i] = signed{key, message, ed25519.Sign(private, message)}
			}
		}
		b.Run(fmt.Sprint("keys=", keys, "/width=", c.width), func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				if s := &all[i%signatures]; !s.key.Verify(s.message, s.sig) {
					b.Fatal("a valid signature was rejected")
				}
			}
		})
	}
}

// BenchmarkBuild compares building a table with a verification by crypto/ed25519, the unit of the cache's costs.
func BenchmarkBuild(b *testing.B) {
	private := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	public, sig := private.Public().(ed25519.PublicKey), ed25519.Sign(private, nil)
	generator()
	for name, run := range map[string]func(){
		"baseline": func() { ed25519.Verify(public, nil, sig) },
		"small":    func() { newSmallKey(public) },
		"large":    func() { NewKey(public) },
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				run()
			}
		})
	}
}
