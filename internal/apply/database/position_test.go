package database

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
)

// TestStoredPosition pins the encoding, which users' databases hold. Every changed or missing byte is detected.
func TestStoredPosition(t *testing.T) {
	t.Parallel()
	cluster, p := [32]byte{0xc1}, Point{app.Position{Ordinal: 2, Index: 3}, 4, 5, [32]byte{0xd1}}
	b, zeros := encode(cluster, p), strings.Repeat("00", 31)
	want := "01c1" + zeros + "0200000000000000" + "03000000" + "04000000" + "0500000000000000" + "d1" + zeros + "3be15c4d"
	if got, err := decode(b); err != nil || got != (position{formatFirst, cluster, p}) || hex.EncodeToString(b) != want {
		t.Fatalf("%x is %+v: %v", b, got, err)
	}
	for i := range b {
		_, cut := decode(b[:i])
		b[i]++
		if _, changed := decode(b); cut == nil || changed == nil {
			t.Errorf("byte %d: %v, %v", i, cut, changed)
		}
		b[i]--
	}
}
