package effect

import (
	"bytes"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/proto/wire"
)

func sampleState() *State {
	s := &State{Ordinal: 7, Time: -9, Vector: wire.Vector{{}, {Incarnation: 1, Seq: 5}, {Incarnation: 2, Seq: 1 << 40}, {}},
		Transfers: []int64{0, 4, -3, 1 << 50}, Sessions: []byte("sessions")}
	for i := range s.Chain {
		s.Chain[i] = byte(i + 1)
	}
	return s
}

func TestStateRoundTrips(t *testing.T) {
	t.Parallel()
	s := sampleState()
	b := s.Append(nil)
	got, err := ParseState(b, 4)
	if err != nil {
		t.Fatal(err)
	}
	if got.Ordinal != s.Ordinal || got.Time != s.Time || !slices.Equal(got.Vector, s.Vector) || got.Chain != s.Chain ||
		!slices.Equal(got.Transfers, s.Transfers) || !bytes.Equal(got.Sessions, s.Sessions) {
		t.Errorf("got %+v, want %+v", got, s)
	}
	s.Transfers = nil
	zeros := *s
	zeros.Transfers = make([]int64, 4)
	if !bytes.Equal(s.Append(nil), zeros.Append(nil)) {
		t.Error("no transfer points are not as many zeros")
	}
	ends := *s
	ends.Begins, ends.Change = 2, [32]byte{7}
	last := ends.Append(nil)
	if got, err := ParseState(last, 4); err != nil || got.Change != ends.Change || !bytes.Equal(got.Append(nil), last) {
		t.Errorf("the end of an epoch is %+v: %v", got, err)
	}
	for _, bad := range [][]byte{nil, b[:1], b[:80], last[:100], append([]byte{3}, b[1:]...)} {
		if _, err := ParseState(bad, 4); err == nil {
			t.Errorf("%x is accepted", bad)
		}
	}
	if _, err := ParseState(b, 5); err == nil {
		t.Error("a state of another group is accepted")
	}
}

// FuzzParseState: any bytes give an error, or a state whose encoding they are.
func FuzzParseState(f *testing.F) {
	f.Add(sampleState().Append(nil))
	ends := sampleState()
	ends.Begins, ends.Change = 2, [32]byte{7}
	f.Add(ends.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := ParseState(b, 4)
		if err == nil && !bytes.Equal(s.Append(nil), b) {
			t.Fatalf("parsed %x, which is written %x", b, s.Append(nil))
		}
	})
}

func TestStateBetweenCheckpoints(t *testing.T) {
	t.Parallel()
	for since, valid := range map[Since]bool{{3, 700, 5}: true, {10, 700, 5}: false, {3, 700, 9}: false} {
		b := (&State{Ordinal: 9, Time: 8, Since: since}).Append(nil)
		if got, err := ParseState(b, 0); (err == nil) != valid || valid && got.Since != since {
			t.Errorf("%+v is read as %+v, %v", since, got, err)
		}
	}
}
