package database

import (
	"bytes"
	"testing"

	"github.com/primebft/prime/app"
)

func TestSuspectKeepsThePoint(t *testing.T) {
	want := position{formatSuspect, [32]byte{1}, Point{At: app.Position{Ordinal: 7, Index: 2}, Epoch: 3, Time: 4}}
	for _, stored := range [][]byte{encode(want.Cluster, want.Point), want.encode()} {
		if got, err := decode(Suspect(stored)); err != nil || got != want {
			t.Errorf("got %+v, %v, want %+v", got, err, want)
		}
	}
	for _, stored := range [][]byte{nil, invalid(), []byte("\x02copy")} {
		if got := Suspect(stored); !bytes.Equal(got, stored) {
			t.Errorf("%q has become %q", stored, got)
		}
	}
}
