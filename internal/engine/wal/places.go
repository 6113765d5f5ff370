package wal

import (
	"weak"

	"github.com/primebft/prime/internal/compat/image"
	"github.com/primebft/prime/internal/proto/wire"
)

// leastNamed is how long a request is that an image names instead of having it again. Of shorter messages the log has
// many more, and they are little of an image.
const leastNamed = 512

// places is where in the log the large requests are that the core was given since this start. It keeps none of them in
// memory, and forgets those that are gone: nobody knows when the next image is taken.
type places struct {
	next    uint64 // number of the first record that is being collected
	written int64  // bytes of records so far
	known   map[weak.Pointer[wire.Envelope]]placed
	enough  int // how many are known when those that are gone are looked for
}

// leastKnown is how many places are worth a look.
const leastKnown = 4096

// placed is a request in the log, and how much was written before its record.
type placed struct {
	image.Place
	written int64
}

// large reports whether a message is one that images name: a request, or a proposal that brings some.
func large(e *wire.Envelope) bool {
	if m, ok := e.Msg.(*wire.PrePrepare); ok {
		return m.NamedBytes() >= leastNamed
	}
	return e.Kind == wire.KindPreorderRequest && len(e.Raw) >= leastNamed
}

// Begin says which number the first record has that is collected from now on. remember says that images will ask where
// requests are.
func (w *Writer) Begin(next uint64, remember bool) {
	w.next = next
	if remember && w.known == nil {
		w.known = map[weak.Pointer[wire.Envelope]]placed{}
	}
}

// place notes where the message is whose last byte has just been written, and where the requests are that it brings.
func (w *Writer) place(env *wire.Envelope) {
	begin := len(w.buf) - len(env.Raw)
	w.placeAt(env, begin)
	for at, offer := range env.OffersAt {
		w.placeAt(offer, begin+at)
	}
}

// placeAt notes that a message begins at a byte of the record in hand.
func (w *Writer) placeAt(env *wire.Envelope, begin int) {
	p := &w.places
	if p.known == nil || !large(env) {
		return
	}
	at := image.Place{Record: p.next + uint64(len(w.ready)), At: begin, Length: len(env.Raw)}
	p.known[weak.Make(env)] = placed{at, p.written}
	if len(p.known) > max(p.enough, leastKnown) {
		p.forget(0)
		p.enough = 2 * len(p.known)
	}
}

// forget forgets requests before a record, and those that are gone.
func (p *places) forget(before uint64) {
	for e, at := range p.known {
		if at.Record < before || e.Value() == nil {
			delete(p.known, e)
		}
	}
}

// Image lets the next record begin with the first input after an image. The image names the large requests that were
// written at most i.Back bytes before it, and has all other messages.
func (w *Writer) Image(i *Image) {
	p := &w.places
	i.From = p.next + uint64(w.Cut())
	i.Needs = i.From
	i.taken.Refer(func(e *wire.Envelope) (image.Place, bool) {
		if !large(e) {
			return image.Place{}, false
		}
		at, ok := p.known[weak.Make(e)]
		if !ok || at.written < p.written-i.Back {
			return image.Place{}, false
		}
		i.Needs = min(i.Needs, at.Record)
		return at.Place, true
	})
	// What is before the image's first record may be dropped once the image is of use: no later one may need it.
	p.forget(i.Needs)
}
