package section

import (
	"encoding/binary"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Writer writes sections. Messages are collected beside the bytes, so that writing takes no longer than it has to:
// whoever stores the sections encodes them later. Make one with NewWriter.
type Writer struct {
	b         []byte
	begun     int // where the content of the section in hand begins
	messages  []*wire.Envelope
	places    map[*wire.Envelope]uint64 // in messages, from 1
	same      map[wire.Digest]*wire.Envelope
	signsWith wire.Header
}

// ByContent says that messages with the same content are the same, as far as they are signed or not. It takes longer,
// and lets the sections of two replicas be compared.
func (w *Writer) ByContent() { w.same = map[wire.Digest]*wire.Envelope{} }

// NewWriter returns a writer for a replica that signs with header. messages is about how many there will be, and bytes
// how many of everything else.
func NewWriter(header wire.Header, messages, bytes int) *Writer {
	return &Writer{signsWith: header, b: make([]byte, 0, bytes), messages: make([]*wire.Envelope, 0, messages),
		places: make(map[*wire.Envelope]uint64, messages)}
}

// Written is all sections, and the messages that they name.
func (w *Writer) Written() (sections []byte, messages []*wire.Envelope) { return w.b, w.messages }

// Begin begins a section: its kind, its version, and the length of what follows until End.
func (w *Writer) Begin(k Kind, version uint8) {
	w.b = append(w.b, byte(k), version, 0, 0, 0, 0)
	w.begun = len(w.b)
}

// End ends the section in hand.
func (w *Writer) End() { binary.LittleEndian.PutUint32(w.b[w.begun-4:], uint32(len(w.b)-w.begun)) }

// Uint writes a number.
func (w *Writer) Uint(v uint64) { w.b = binary.AppendUvarint(w.b, v) }

// Int writes a number that may be negative.
func (w *Writer) Int(v int64) { w.b = binary.AppendVarint(w.b, v) }

// Count writes how many things follow.
func (w *Writer) Count(n int) { w.Uint(uint64(n)) }

// Flags writes up to eight answers.
func (w *Writer) Flags(flags ...bool) {
	all := byte(0)
	for i, set := range flags {
		if set {
			all |= 1 << i
		}
	}
	w.b = append(w.b, all)
}

// Digest writes a digest.
func (w *Writer) Digest(d wire.Digest) { w.b = append(w.b, d[:]...) }

// Set writes a set of replicas.
func (w *Writer) Set(s group.Set) { w.Uint(uint64(s)) }

// Vector writes a vector, which has one entry for each replica.
func (w *Writer) Vector(v wire.Vector) {
	for i := range v {
		w.Uint(uint64(v[i].Incarnation))
		w.Uint(v[i].Seq)
	}
}

// Bytes writes any bytes.
func (w *Writer) Bytes(b []byte) {
	w.Count(len(b))
	w.b = append(w.b, b...)
}

// Update writes an update of a client.
func (w *Writer) Update(u *wire.Update) {
	w.b = append(w.b, u.Client[:]...)
	w.Uint(u.Seq)
	w.b = append(w.b, u.Sig[:]...)
	w.Bytes(u.Payload)
}

// Envelope writes a message, signed or not, that may be nil.
func (w *Writer) Envelope(e *wire.Envelope) {
	if e == nil {
		w.b = append(w.b, 0)
		return
	}
	if w.same != nil {
		if other := w.same[e.Digest]; other != nil && (other.Raw == nil) == (e.Raw == nil) {
			e = other
		}
		w.same[e.Digest] = e
	}
	at, known := w.places[e]
	if !known {
		w.messages = append(w.messages, e)
		at = uint64(len(w.messages))
		w.places[e] = at
	}
	w.Uint(at)
}

// Envelopes writes a list of messages, some of which may be nil.
func (w *Writer) Envelopes(list []*wire.Envelope) {
	w.Count(len(list))
	for _, e := range list {
		w.Envelope(e)
	}
}

// Message writes what this replica says, or has put together, and has not signed; nil is nothing.
func (w *Writer) Message(m wire.Message) {
	if m == nil {
		w.Envelope(nil)
		return
	}
	w.Envelope(wire.NewEnvelope(w.signsWith, m).Unsigned())
}
