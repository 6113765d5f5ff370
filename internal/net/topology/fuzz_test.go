package topology

import (
	"bytes"
	"crypto/ed25519"
	"testing"

	"github.com/primebft/prime/config"
)

// FuzzParse: any text from a neighbour is refused with a reason, or is a topology that survives encoding.
func FuzzParse(f *testing.F) {
	f.Add([]byte(good))
	f.Fuzz(func(t *testing.T, text []byte) {
		top, err := Parse("x", text)
		if err != nil {
			if len(config.Problems(err)) == 0 {
				t.Fatalf("%v names no problem", err)
			}
			return
		}
		if again, err := Parse("x", top.Encode()); err != nil || again.Digest() != top.Digest() {
			t.Fatalf("%v\n%s", err, top.Encode())
		}
	})
}

// FuzzLinkStatus: a link status has one encoding, and whatever a compromised node signs, routes can be computed.
func FuzzLinkStatus(f *testing.F) {
	top, key := ring(5), ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	for i := range top.Nodes {
		top.Nodes[i].PublicKey = key.Public().(ed25519.PublicKey)
	}
	f.Add((&status{node: 2, number: 1, links: []report{{1, 0}, {3, MaxWeight}}}).encode(top.Network, key))
	f.Fuzz(func(t *testing.T, text []byte) {
		s, err := parseStatus(text)
		if err != nil {
			return
		}
		signed, body := s.encode(top.Network, key), len(text)-ed25519.SignatureSize
		if len(signed) != len(text) || !bytes.Equal(signed[:body], text[:body]) {
			t.Fatalf("%x is encoded again as %x", text, signed)
		}
		state := NewLinkState(top, 1, key)
		_, _, _ = state.Hear(0, 2, signed)
		if _, found := state.Graph(0).Paths([]int{1}, []int{4}, 2); found == 0 && s.node != 1 && s.node != 4 {
			t.Fatalf("node %d has cut nodes 1 and 4 apart", s.node)
		}
	})
}
