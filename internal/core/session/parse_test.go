package session

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/primebft/prime/internal/proto/group"
)

// TestParseRoundTrips: a table that was parsed is the table, and stays so whatever is executed next.
func TestParseRoundTrips(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		table, at := New(small), now
		execute := func(count string, tables ...*Table) {
			for range rapid.IntRange(0, 200).Draw(t, count) {
				at += rapid.Int64Range(0, int64(time.Millisecond)).Draw(t, "later")
				c, seq := client(rapid.IntRange(0, 20).Draw(t, "client")), clock+rapid.Uint64Range(0, 5000).Draw(t, "seq")
				origin := group.ID(rapid.IntRange(1, 4).Draw(t, "origin"))
				want := tables[0].Execute(origin, c, seq, at)
				for _, other := range tables[1:] {
					if got := other.Execute(origin, c, seq, at); got != want {
						t.Fatalf("client %s seq %d: %d, want %d", c, seq, got, want)
					}
				}
			}
		}
		execute("before", table)
		state := table.AppendState(nil)
		parsed, err := Parse(state, small)
		if err != nil {
			t.Fatal(err)
		}
		if again := parsed.AppendState(nil); !bytes.Equal(again, state) {
			t.Fatalf("parsed as %x, was %x", again, state)
		}
		execute("after", table, parsed)
		if !bytes.Equal(parsed.AppendState(nil), table.AppendState(nil)) {
			t.Fatal("the tables differ later")
		}
	})
}

// written is a table of two clients, one of which has two runs, all of them near ones of r1.
func written() []byte {
	table := New(small)
	for i, seq := range []uint64{100, 105, 7} {
		table.Execute(1, client(i/2), clock+seq, now)
	}
	return table.AppendState(nil)
}

// TestParseRefuses is one case per rule.
func TestParseRefuses(t *testing.T) {
	t.Parallel()
	good := written()
	const first, each = 8 + 4, 32 + 8 + 8 + 8 // after the floor and the first count
	if len(good) != 8+2*4*4+3*each {
		t.Fatalf("%d bytes", len(good))
	}
	with := func(f func(b []byte)) []byte { b := slices.Clone(good); f(b); return b }
	set := func(run, field int, v uint64) []byte {
		return with(func(b []byte) { binary.LittleEndian.PutUint64(b[first+run*each+32+8*field:], v) })
	}
	for _, c := range []struct {
		name string
		b    []byte
	}{
		{"nothing", nil},
		{"half a floor", good[:5]},
		{"half a list", good[:len(good)-1]},
		{"a byte more", append(slices.Clone(good), 0)},
		{"more runs than a change may leave", with(func(b []byte) { b[8] = byte(small.Left() + small.Most() + 1) })},
		{"two floors of one client", set(1, 0, 1)},
		{"a run from 0", set(0, 1, 0)},
		{"a run that ends before it begins", set(2, 2, 1)},
		{"one run twice", with(func(b []byte) { copy(b[first+each:], b[first:first+each]) })},
		{"a run that reaches into the next", set(0, 2, clock+105)},
		{"a run that goes on in the next", set(0, 2, clock+104)},
	} {
		if _, err := Parse(c.b, small); err == nil {
			t.Errorf("%s is accepted", c.name)
		}
	}
	if _, err := Parse(good, small); err != nil {
		t.Errorf("the table itself: %v", err)
	}
}

// FuzzParse: any bytes give an error, or a table whose encoding they are, and which goes on.
func FuzzParse(f *testing.F) {
	f.Add(New(small).AppendState(nil))
	f.Add(written())
	f.Fuzz(func(t *testing.T, b []byte) {
		table, err := Parse(b, small)
		if err != nil {
			return
		}
		if again := table.AppendState(nil); !bytes.Equal(again, b) {
			t.Fatalf("parsed %x, which is written %x", b, again)
		}
		for i := range 20 {
			table.Execute(1, client(i%3), clock+uint64(i*i), now+int64(i)*int64(time.Second))
		}
		if _, err := Parse(table.AppendState(nil), small); err != nil {
			t.Fatalf("after more updates: %v", err)
		}
	})
}
