package wal

import (
	"reflect"
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/preorder"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

var stepLimits = wire.Limits{N: 4, UpdateBytes: 300, RequestBytes: 1000, RequestUpdates: 8,
	AckParts: 8, Wants: 8, Window: 8, Recalls: 8, Enough: 2, Lane: 8, Links: 8, SegmentBytes: 100, Plain: true}

// sampleSteps are steps with every kind of input and of fact.
func sampleSteps() []Step {
	vote := func(ordinal uint64) *wire.Commit { return &wire.Commit{Vote: wire.Vote{View: 1, Ordinal: ordinal}} }
	heard := wire.NewEnvelope(wire.Header{Sender: 2, Epoch: 1, Incarnation: 1}, vote(1))
	heard.Finish(wire.Proof{Count: 1})
	update := wire.Update{Client: wire.ClientID{1}, Seq: 7, Payload: []byte("seven")}
	request := wire.NewEnvelope(wire.Header{Sender: 3, Epoch: 1, Incarnation: 1},
		&wire.PreorderRequest{Seq: 2, Updates: []wire.Update{update}})
	told := effect.Told{Number: 4, SegmentOrdinal: wire.SegmentOrdinal{Time: 5, Eligible: make(wire.Vector, 4),
		Requests: []wire.SegmentRequest{{Digest: request.Digest, Request: request.Unsigned()}}}}
	says := func(number uint64, m wire.Message) effect.Send {
		return effect.Send{To: g.All(), Class: wire.Bounded, Msg: m, Draft: &effect.Draft{Number: FirstSaid + number}}
	}
	own := says(0, vote(2))
	return []Step{
		{Now: 1, Input: core.Input{Message: heard}, Said: []effect.Send{own}, Met: 2},
		{Now: 2, Input: core.Input{Submit: []wire.Update{update}},
			Said: []effect.Send{says(1, &wire.PreorderRequest{Seq: 1, Updates: []wire.Update{{}, update}})}},
		{Now: 2, Known: true, Executed: 3, Told: []effect.Told{told}},
		{Now: 9, Own: own.Draft, Behind: 2},
		{Now: 10, Input: core.Input{Transfer: true}},
		{Now: 11, Input: core.Input{Checkpointed: &core.Checkpointed{Ordinal: 4, Digest: wire.Digest{4}}}},
		{Now: 12, Input: core.Input{Resumed: &core.Resumed{Wall: 13}}},
		{Now: 13, Stopped: true},
		{Now: 14, Input: core.Input{Resumed: &core.Resumed{Wall: 15, Unclean: true}}},
		{Now: 15, Input: core.Input{Submit: []wire.Update{update, update}}, Said: []effect.Send{
			says(2, &wire.PreorderRequest{Seq: 2, Updates: []wire.Update{update}}),
			says(3, &wire.PreorderRequest{Seq: 3, Updates: []wire.Update{update}, NotBefore: -17})}},
	}
}

// TestSteps: every step is read as it was written, with its facts; a message that came back is whole again.
func TestSteps(t *testing.T) {
	t.Parallel()
	var w Writer
	steps := sampleSteps()
	for i := range steps {
		s := &steps[i]
		if s.Own != nil { // the writer has encoded it by now
			s.Input.Message = s.Own.Envelope
			s.Own.Envelope.Finish(wire.Proof{Count: 1, Sig: wire.Signature{5}})
		}
		w.Step(header, s)
	}
	var got []Entry
	parser := NewSteps(stepLimits)
	for _, r := range w.Take() {
		if err := parser.Parse(r.Data, func(e Entry) error { got = append(got, e); return nil }); err != nil {
			t.Fatal(err)
		}
	}
	if len(got) != len(steps) {
		t.Fatalf("%d steps are read, of %d", len(got), len(steps))
	}
	for i, e := range got {
		if e.Now != steps[i].Now || e.Facts.Executed != steps[i].Executed || e.Facts.Met != steps[i].Met {
			t.Errorf("step %d is %+v", i, e)
		}
	}
	back := got[3]
	if m := back.Input.Message; !back.Own || back.Settles != FirstSaid || m.Digest != steps[3].Input.Message.Digest ||
		string(m.Raw) != string(steps[3].Input.Message.Raw) {
		t.Errorf("the message that came back is %+v", back)
	}
	want := []preorder.Introduced{{Seq: 1, Updates: 1, Transfer: true}}
	if !reflect.DeepEqual(got[1].Facts.Introduced, want) || got[2].Facts.Told[0].Number != 4 ||
		len(got[0].Facts.Said) != 1 || got[6].Input.Resumed.Wall != 13 || got[6].Now != clock.Instant(12) {
		t.Errorf("facts are %+v", got)
	}
	for i, e := range got {
		if e.Stopped != steps[i].Stopped || !reflect.DeepEqual(e.Input.Resumed, steps[i].Input.Resumed) {
			t.Errorf("step %d: stopped %v, resumed %+v", i, e.Stopped, e.Input.Resumed)
		}
	}
	want = []preorder.Introduced{{Seq: 2, Updates: 1}, {Seq: 3, Updates: 1, NotBefore: -17}}
	if !reflect.DeepEqual(got[9].Facts.Introduced, want) {
		t.Errorf("a request and an offer are read as %+v", got[9].Facts.Introduced)
	}
}

// TestTimeOfNoOffer: the time of an offer belongs to the request before it. Alone it is refused.
func TestTimeOfNoOffer(t *testing.T) {
	t.Parallel()
	for _, said := range [][]effect.Send{nil, sampleSteps()[1].Said} {
		var w Writer
		w.Step(header, &Step{Now: 1, Input: core.Input{Transfer: true}, Said: said})
		err := NewSteps(stepLimits).Parse(append(w.Take()[0].Data, factOffered, 5), func(Entry) error { return nil })
		if (err == nil) != (said != nil) {
			t.Errorf("after %d requests: %v", len(said), err)
		}
	}
}

// TestEarlyMessageIsLoggedAsEncoded: the writer leaves alone the envelope of a message that may be signed meanwhile,
// and writes the same bytes as for any other.
func TestEarlyMessageIsLoggedAsEncoded(t *testing.T) {
	t.Parallel()
	m := &wire.Prepare{Vote: wire.Vote{View: 1, Ordinal: 2}}
	written := func(d *effect.Draft) string {
		var w Writer
		w.Step(header, &Step{Now: 1, Known: true, Said: []effect.Send{{To: g.All(), Msg: m, Draft: d}}})
		return string(w.Take()[0].Data)
	}
	e := wire.NewEnvelope(header, m)
	early := &effect.Draft{Envelope: e, Content: e.Content}
	if got, want := written(early), written(&effect.Draft{}); got != want || early.Envelope != e {
		t.Errorf("%x, want %x; the envelope is kept: %v", got, want, early.Envelope == e)
	}
}

// FuzzSteps: any bytes give steps or an error.
func FuzzSteps(f *testing.F) {
	var w Writer
	for _, s := range sampleSteps() {
		if s.Own == nil {
			w.Step(header, &s)
		}
	}
	for _, r := range w.Take() {
		f.Add(r.Data)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		count := 0
		_ = NewSteps(stepLimits).Parse(b, func(e Entry) error { count++; return nil })
		if count > len(b) {
			t.Errorf("%d steps in %d bytes", count, len(b))
		}
	})
}
