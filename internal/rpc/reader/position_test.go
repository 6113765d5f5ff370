package reader

import (
	"encoding/hex"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestPositionFile reads the first format, and ignores every file with a changed byte or another size.
func TestPositionFile(t *testing.T) {
	want := positionRecord{Format: 1, Discarded: true, Cluster: [32]byte{7}, Epoch: 2, Ordinal: 20, Digest: [32]byte{9},
		Time: 5}
	zeros := strings.Repeat("00", 31)
	stored, _ := hex.DecodeString("010107" + zeros + "02000000" + "1400000000000000" + "09" + zeros + "0500000000000000" +
		"16ae5861")
	o := &FollowerOptions{Options: Options{Log: slog.New(slog.DiscardHandler)}}
	o.Cluster.ID = want.Cluster
	path := filepath.Join(t.TempDir(), positionName)
	read := func(data []byte) positionRecord {
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		p, err := openPosition(path, o)
		if err != nil {
			t.Fatal(err)
		}
		return p.initial
	}
	if got := read(stored); got != want {
		t.Fatalf("got %+v, want %+v", got, want)
	}
	for i := range stored {
		changed := slices.Clone(stored)
		changed[i] ^= 1
		for _, data := range [][]byte{changed, stored[:i], slices.Concat(stored, stored[i:])} {
			if got := read(data); got.Ordinal != 0 || got.Discarded {
				t.Fatalf("%x is read as %+v", data, got)
			}
		}
	}
}
