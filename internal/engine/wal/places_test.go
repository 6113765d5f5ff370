package wal

import (
	"errors"
	"runtime"
	"testing"

	"github.com/primebft/prime/internal/compat/image"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/wire"
)

// held is something that holds messages, as a core does.
type held struct{ messages []*wire.Envelope }

// TestImagesNameRequests: an image names the large requests that the log has not far before it, and has the others.
// Once an image needs nothing before a record, no later one does, because that may be gone.
func TestImagesNameRequests(t *testing.T) {
	t.Parallel()
	layout, err := image.Of[held](1)
	if err != nil {
		t.Fatal(err)
	}
	request := func(seq uint64, bytes int) *wire.Envelope {
		e := wire.NewEnvelope(header, &wire.PreorderRequest{Seq: seq, Updates: []wire.Update{{Payload: make([]byte, bytes)}}})
		e.Finish(wire.Proof{Count: 1})
		return e
	}
	var w Writer
	next := uint64(2)
	given := func(e *wire.Envelope) {
		w.Begin(next, true)
		w.Input(1, core.Input{Message: e}, false, false)
		next += uint64(len(w.Take()))
	}
	take := func(back int64, messages ...*wire.Envelope) (i *Image, named int) {
		taken, err := layout.Take(&held{messages})
		if err != nil {
			t.Fatal(err)
		}
		i = &Image{Back: back, taken: taken}
		w.Begin(next, true)
		before := i.Size()
		w.Image(i)
		return i, (before - i.Size()) / 1000
	}
	first, second, third, small := request(1, 1000), request(2, 1000), request(3, 1000), request(4, 10)
	for _, e := range []*wire.Envelope{first, second, third, small} { // records 2 to 5
		given(e)
	}
	for _, c := range []struct {
		what     string
		back     int64
		messages []*wire.Envelope
		named    int
		needs    uint64
	}{
		{"all", 1 << 20, []*wire.Envelope{first, second, third, small}, 3, 2},
		{"what is near", 2500, []*wire.Envelope{first, second, third, small}, 2, 3},
		{"what may be gone", 1 << 20, []*wire.Envelope{first, second, third}, 2, 3},
		{"what the log does not have", 1 << 20, []*wire.Envelope{request(5, 1000)}, 0, 6},
		{"nothing", 0, []*wire.Envelope{third}, 0, 6},
	} {
		i, named := take(c.back, c.messages...)
		if named != c.named || i.Needs != c.needs || i.From != 6 {
			t.Errorf("%s: %d are named, and records from %d on are needed, inputs from %d; want %d, %d and 6", c.what, named,
				i.Needs, i.From, c.named, c.needs)
		}
	}
	if len(w.known) != 0 {
		t.Errorf("the places of %d requests are still known", len(w.known))
	}
}

// TestPlacesOfWhatIsGone: requests that the core has forgotten take no memory here, however long no image is taken.
func TestPlacesOfWhatIsGone(t *testing.T) {
	t.Parallel()
	var w Writer
	for next := range uint64(10 * leastKnown) {
		e := raw(string(make([]byte, leastNamed)))
		e.Kind = wire.KindPreorderRequest
		w.Begin(next, true)
		w.Input(1, core.Input{Message: e}, false, false)
		w.Take()
		if next%leastKnown == 0 {
			runtime.GC() // which is what makes weak pointers nil
		}
	}
	if len(w.known) > 4*leastKnown {
		t.Errorf("%d places are known", len(w.known))
	}
}

// TestImageNamesAnOfferTwice: an image that names a proposal and the offer inside it is read, although it names more
// bytes than the log has.
func TestImageNamesAnOfferTwice(t *testing.T) {
	t.Parallel()
	l := newShortLog(t, 0)
	offer := wire.NewEnvelope(header,
		&wire.PreorderRequest{Seq: 1, NotBefore: 1, Updates: []wire.Update{{Payload: make([]byte, 20000)}}})
	offer.Finish(wire.Proof{Count: 1})
	proposal := wire.NewEnvelope(header, &wire.PrePrepare{View: 1, Ordinal: 1, Offers: []*wire.Envelope{offer}})
	proposal.Finish(wire.Proof{Count: 1})
	i := &Image{Ordinal: 8, Back: 1 << 20, Began: l.began, taken: image.OfSections(nil, []*wire.Envelope{proposal, offer})}
	var w Writer
	w.Begin(2, true)
	w.Input(1, core.Input{Message: proposal}, false, false)
	w.Image(i)
	if err := errors.Join(l.log.Commit(w.Take()), l.log.Commit(i.Parts(pieceBytes))); err != nil {
		t.Fatal(err)
	}
	s, _, err := Find(newest, l.log, func(uint64) bool { return true })
	if size := l.log.Extent().Bytes; err != nil || s.Ordinal != 8 || int64(s.Size()) <= size {
		t.Errorf("the start is after ordinal %d with an image of %d bytes (%v); want ordinal 8 and more than the log's %d",
			s.Ordinal, s.Size(), err, size)
	}
}
