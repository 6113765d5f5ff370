package order

import (
	"slices"
	"testing"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

var four = group.MustNew(1, 0)

func signed(from group.ID, m wire.Message) *wire.Envelope {
	e := wire.NewEnvelope(wire.Header{Sender: from, Epoch: 1, Incarnation: 1}, m)
	e.Finish(wire.Proof{Count: 1})
	return e
}

func offer(from group.ID, seq uint64, notBefore int64) *wire.Envelope {
	return signed(from, &wire.PreorderRequest{Seq: seq, NotBefore: notBefore})
}

func vector(seqs ...uint64) wire.Vector {
	v := make(wire.Vector, 4)
	for i, seq := range seqs {
		if seq > 0 {
			v[i] = wire.Position{Incarnation: 1, Seq: seq}
		}
	}
	return v
}

// rowsAt has a row for each time, and all say the same vector.
func rowsAt(v wire.Vector, times ...int64) wire.Rows {
	rows := make(wire.Rows, 4)
	for i, time := range times {
		rows[i] = signed(group.FromIndex(i), &wire.Summary{Number: 1, Time: time, Vector: v})
	}
	return rows
}

func clocksAt(times ...int64) (list []*wire.Envelope) {
	for i, time := range times {
		list = append(list, signed(group.FromIndex(i), &wire.Clock{Time: time}))
	}
	return list
}

// TestTimeOf: rows and CLOCKs each give their (f+1)-th highest. They are never counted together, for a liar could be in
// both.
func TestTimeOf(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		rows, clocks   []int64
		previous, want int64
	}{
		"rows alone":        {[]int64{10, 30, 20}, nil, 0, 20},
		"later CLOCKs":      {[]int64{10, 30, 20}, []int64{50, 40}, 0, 40},
		"earlier CLOCKs":    {[]int64{10, 30, 20}, []int64{15, 16}, 0, 20},
		"only f CLOCKs":     {[]int64{10, 30, 20}, []int64{50}, 0, 20},
		"a liar is in both": {[]int64{99, 10, 10}, []int64{99, 11}, 0, 11},
		"it never falls":    {[]int64{10, 30, 20}, []int64{50, 40}, 45, 45},
	} {
		m := &wire.PrePrepare{Rows: rowsAt(vector(), c.rows...), Clocks: clocksAt(c.clocks...)}
		if got := TimeOf(four, m, c.previous); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

// TestExtend checks when an inlined offer becomes eligible (docs/spec/ordering.md). Lane r1 was eligible up to 1, and
// the rows of time 10 take lane r2 to 2.
func TestExtend(t *testing.T) {
	t.Parallel()
	type offers = []*wire.Envelope
	for name, c := range map[string]struct {
		offers offers
		clocks []int64
		named  []int
		want   wire.Vector
	}{
		"no offers":        {nil, nil, nil, vector(1, 2)},
		"the next of each": {offers{offer(3, 1, 10), offer(1, 2, 1), offer(3, 2, 1)}, nil, []int{0, 1, 2}, vector(2, 2, 2)},
		"rows act first":   {offers{offer(2, 2, 1), offer(2, 3, 1)}, nil, []int{1}, vector(1, 3)},
		"eligible before":  {offers{offer(1, 1, 1)}, nil, nil, vector(1, 2)},
		"a gap":            {offers{offer(3, 2, 1), offer(3, 1, 1)}, nil, []int{1}, vector(1, 2, 1)},
		"one number twice": {offers{offer(3, 1, 1), offer(3, 1, 2)}, nil, []int{0}, vector(1, 2, 1)},
		"too early":        {offers{offer(3, 1, 11), offer(3, 2, 1)}, nil, nil, vector(1, 2)},
		"CLOCKs in time":   {offers{offer(3, 1, 11)}, []int64{11, 12}, []int{0}, vector(1, 2, 1)},
		"beyond in_flight": {offers{offer(2, 3, 1), offer(2, 4, 1)}, nil, []int{0}, vector(1, 3)},
	} {
		before := vector(1)
		x := Extend(four, 3, before, &wire.PrePrepare{Rows: rowsAt(vector(0, 2), 10, 10, 10), Offers: c.offers,
			Clocks: clocksAt(c.clocks...)})
		var named []int
		for _, e := range x.Named {
			named = append(named, slices.Index(c.offers, e))
		}
		if !slices.Equal(x.Eligible, c.want) || !slices.Equal(named, c.named) || !slices.Equal(x.ByRows, vector(1, 2)) ||
			!slices.Equal(before, vector(1)) {
			t.Errorf("%s: offers %v count; %v, by rows %v, before %v", name, named, x.Eligible, x.ByRows, before)
		}
	}
}

// TestOwnProposalsAreNotEvicted: however many proposals the reports of others make a replica keep, it keeps those of
// its own certificate and what a change of views counts on. Nobody else may have them.
func TestOwnProposalsAreNotEvicted(t *testing.T) {
	t.Parallel()
	proposal := func(view uint64) *wire.Envelope {
		return signed(four.Leader(view), &wire.PrePrepare{View: view, Ordinal: 1, Base: vector(), Rows: rowsAt(nil)})
	}
	own, needed := proposal(1), proposal(2)
	s := New(1, Config{Self: 3, Group: four, OrdinalWindow: 4, Ahead: 8, Early: true,
		Needed: func(d wire.Digest) bool { return d == needed.Digest }})
	var out effect.Output
	s.OnPrePrepare(0, own, &out)
	for _, id := range []group.ID{2, 4} {
		s.OnPrepare(0, signed(id, &wire.Prepare{Vote: wire.Vote{View: 1, Ordinal: 1, Proposal: own.Digest}}), &out)
	}
	s.Preinstall(50)
	var kept []uint64
	for view := uint64(2); view < 30; view++ {
		s.Keep(0, proposal(view), &out)
	}
	for view := uint64(1); view < 30; view++ {
		if digest := proposal(view).Digest; s.Holds([]wire.Digest{digest}, 0)[0] != nil && s.Backs(1, digest) {
			kept = append(kept, view)
		}
	}
	if want := []uint64{1, 2, 21, 22, 23, 24, 25, 26, 27, 28, 29}; !slices.Equal(kept, want) {
		t.Errorf("the proposals of views %v are kept, want %v", kept, want)
	}
}

// endless has an offer for every number of r2 and r3, with so many clients' signatures.
type endless struct{ checks int }

func (e endless) Offer(origin group.ID, seq uint64) *wire.Envelope {
	if origin != 2 && origin != 3 {
		return nil
	}
	u := wire.Update{Client: wire.ClientID{1}, Sig: wire.Signature{1}}
	updates := slices.Repeat([]wire.Update{u}, e.checks)
	return signed(origin, &wire.PreorderRequest{Seq: seq, NotBefore: 1, Updates: updates})
}

// TestLeaderKeepsToItsRoom: lanes take turns in a proposal, and a leader whose room for bytes or for clients'
// signatures is taken names no more until that is ordered.
func TestLeaderKeepsToItsRoom(t *testing.T) {
	t.Parallel()
	t.Run("bytes", func(t *testing.T) { namesFour(t, 4*len(offer(2, 1, 1).Raw)+1, endless{}) })
	t.Run("signatures", func(t *testing.T) { namesFour(t, 1<<20, endless{wire.MostChecks / 4}) })
}

func namesFour(t *testing.T, room int, offers Offers) {
	s := New(1, Config{Self: 1, Group: four, OrdinalWindow: 4, Ahead: 8, InFlight: 8, NamedBytes: 2 * room,
		OwnNamedBytes: room})
	advance := func() (p *wire.Envelope) {
		var out effect.Output
		s.Advance(1<<40, rowsAt(vector(), 5, 5, 5), 1, offers, &out)
		for _, send := range out.Sends {
			if m, ok := send.Msg.(*wire.PrePrepare); ok {
				p = signed(1, m)
				s.OnPrePrepare(0, p, &effect.Output{})
			}
		}
		return p
	}
	first := advance()
	if got := s.Extend(vector(), first.Msg.(*wire.PrePrepare)).Eligible; !slices.Equal(got, vector(0, 2, 2)) {
		t.Fatalf("the first proposal makes %v eligible", got)
	}
	if advance() != nil {
		t.Error("more is named while the room is taken")
	}
	for id := range four.Others(1).All() {
		vote := wire.Vote{View: 1, Ordinal: 1, Proposal: first.Digest}
		s.OnCommit(0, signed(id, &wire.Commit{Vote: vote}), &effect.Output{})
	}
	if next := advance(); next == nil || len(next.Msg.(*wire.PrePrepare).Offers) != 4 {
		t.Error("the room does not come back when the proposal is ordered")
	}
}

// A leader waits for an origin that it has just served, unless that origin's offers would not fit.
func TestFullProposalDoesNotWait(t *testing.T) {
	t.Parallel()
	for fit, want := range map[int]bool{2: false, 3: true} {
		room := fit * len(offer(2, 1, 1).Raw)
		s := New(1, Config{Self: 1, Group: four, OrdinalWindow: 4, Ahead: 8, InFlight: 1, NamedBytes: room,
			OwnNamedBytes: room})
		s.naming.company.expect(four.Others(1), 1<<41)
		s.choose(1<<40, rowsAt(vector(), 5, 5, 5), endless{})
		if waits := s.batchedAt() == 1<<41; waits != want || len(s.naming.offers) != 2 {
			t.Errorf("with %d of %d offers, the leader waits: %v", len(s.naming.offers), fit, waits)
		}
	}
}
