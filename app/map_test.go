package app_test

import (
	"bytes"
	"maps"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
)

func TestWithMap(t *testing.T) {
	t.Parallel()
	const want = "\x00\x01x\x01a\x00\x01\xff\x02\x00\xfe"
	state, other := map[string]string{"\xff": "\x00\xfe", "a": "", "": "x"}, map[string]string{"stale": "entry"}
	taken, err := app.WithMap(state, nil).Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if _, err := taken.WriteTo(&b); err != nil || b.String() != want {
		t.Fatalf("the snapshot is %q: %v", &b, err)
	}
	if err := app.WithMap(other, nil).Restore(&b); err != nil || !maps.Equal(state, other) {
		t.Errorf("restored %q: %v", other, err)
	}
	if app.WithMap(other, nil).Restore(strings.NewReader(want[:len(want)-1])) == nil {
		t.Error("a truncated snapshot is restored")
	}
}
