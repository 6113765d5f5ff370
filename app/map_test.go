package app_test

import (
	"bytes"
	"io"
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

// atEnd is an empty reader that calls a function.
type atEnd func()

func (f atEnd) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

func TestMapIsRestoredAtomically(t *testing.T) {
	t.Parallel()
	m := app.NewMap(nil, nil)
	want := func(key, value string) {
		m.Read(func(state map[string]string) {
			if !maps.Equal(state, map[string]string{key: value}) {
				t.Errorf("the state is %q, want only %s=%s", state, key, value)
			}
		})
	}
	if err := m.Restore(strings.NewReader("\x01a\x01x")); err != nil {
		t.Fatal(err)
	}
	if m.Restore(strings.NewReader("\x01b\x01y\x01")) == nil {
		t.Error("a truncated snapshot is restored")
	}
	if err := m.Restore(io.MultiReader(strings.NewReader("\x01c\x01z"), atEnd(func() { want("a", "x") }))); err != nil {
		t.Fatal(err)
	}
	want("c", "z")
	if _, ok := m.Query(nil); ok {
		t.Error("a map without a query function answers")
	}
}
