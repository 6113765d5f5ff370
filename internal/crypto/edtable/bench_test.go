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
	for _, keys := range []int{1, maxTables} {
		all := make([]signed, signatures)
		for k := range keys {
			public, private, err := ed25519.GenerateKey(nil)
			if err != nil {
				b.Fatal(err)
			}
			key := NewKey(public)
			for i := k; i < signatures; i += keys {
				message := binary.BigEndian.AppendUint64(nil, uint64(i))
				all[i] = signed{key, message, ed25519.Sign(private, message)}
			}
		}
		b.Run(fmt.Sprint("keys=", keys), func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				if s := &all[i%signatures]; !s.key.Verify(s.message, s.sig) {
					b.Fatal("a valid signature was rejected")
				}
			}
		})
	}
}
