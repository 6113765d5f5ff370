package section

import (
	"encoding/binary"
	"fmt"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Failure is why what was read cannot be used.
type Failure string

// Error implements error.
func (f Failure) Error() string { return string(f) }

const (
	// ErrUnknown says that a section is of a later version of the program.
	ErrUnknown Failure = "a later version of Prime wrote it"
	errBad     Failure = "not what a replica remembers"
)

// Sections is what a Writer has written.
type Sections struct {
	all      [Unsaid + 1]*Reader
	messages []*wire.Envelope
	n        int
}

// Parse finds the sections of a replica in a group of n. Any bytes give sections or an error.
func Parse(b []byte, messages []*wire.Envelope, n int) (*Sections, error) {
	s := &Sections{messages: messages, n: n}
	for len(b) > 0 {
		if len(b) < 6 || uint64(binary.LittleEndian.Uint32(b[2:])) > uint64(len(b)-6) {
			return nil, errBad
		}
		k, version, length := Kind(b[0]), b[1], int(binary.LittleEndian.Uint32(b[2:]))
		if k == 0 || int(k) >= len(s.all) {
			return nil, fmt.Errorf("%s is not known: %w", k, ErrUnknown)
		}
		if s.all[k] != nil {
			return nil, errBad
		}
		s.all[k] = &Reader{b: b[6 : 6+length : 6+length], Version: version, in: s}
		b = b[6+length:]
	}
	return s, nil
}

// Of is the section of a kind, in one of the versions from 1 to newest. Whoever has read it asks Done.
func (s *Sections) Of(k Kind, newest uint8) (*Reader, error) {
	r := s.all[k]
	switch {
	case r == nil || r.Version == 0:
		return nil, fmt.Errorf("%s: %w", k, errBad)
	case r.Version > newest:
		return nil, fmt.Errorf("%s has version %d, and this program knows %d: %w", k, r.Version, newest, ErrUnknown)
	}
	return r, nil
}

// Reader reads one section. What it allocates is bounded by the bytes that there are. After an error it reads zeros.
type Reader struct {
	Version uint8
	b       []byte
	in      *Sections
	bad     bool
}

// Done is an error unless the whole section, and nothing else, has been read.
func (r *Reader) Done() error {
	if r.bad || len(r.b) > 0 {
		return errBad
	}
	return nil
}

// Bad reports whether what was read so far is no section.
func (r *Reader) Bad() bool { return r.bad }

// Check is for what cannot be: if ok is false, the section is none.
func (r *Reader) Check(ok bool) {
	if !ok {
		r.b, r.bad = nil, true
	}
}

func (r *Reader) take(n uint64) []byte {
	if n > uint64(len(r.b)) {
		r.b, r.bad = nil, true
		return nil
	}
	part := r.b[:n:n]
	r.b = r.b[n:]
	return part
}

// Uint reads a number.
func (r *Reader) Uint() uint64 {
	v, n := binary.Uvarint(r.b)
	r.Check(n > 0)
	if r.bad {
		return 0
	}
	r.b = r.b[n:]
	return v
}

// Place reads a number that something is counted with: an ordinal, a view, a request. Counting never comes near the end
// of all numbers.
func (r *Reader) Place() uint64 {
	v := r.Uint()
	r.Check(v < 1<<62)
	if r.bad {
		return 0
	}
	return v
}

// Int reads a number that may be negative.
func (r *Reader) Int() int64 {
	v, n := binary.Varint(r.b)
	r.Check(n > 0)
	if r.bad {
		return 0
	}
	r.b = r.b[n:]
	return v
}

// Count reads how many things follow, each of which has at least so many bytes.
func (r *Reader) Count(least int) int {
	v := r.Uint()
	if v > uint64(len(r.b)/max(1, least)) {
		r.Check(false)
		return 0
	}
	return int(v)
}

// Flags reads the answers that were written.
func (r *Reader) Flags(flags ...*bool) {
	if b := r.take(1); b != nil {
		for i, f := range flags {
			*f = b[0]&(1<<i) != 0
		}
		r.Check(b[0]>>len(flags) == 0)
	}
}

// Digest reads a digest.
func (r *Reader) Digest() (d wire.Digest) {
	copy(d[:], r.take(uint64(len(d))))
	return d
}

// Set reads a set of replicas.
func (r *Reader) Set() group.Set {
	s := r.Uint()
	r.Check(s>>r.in.n == 0)
	if r.bad {
		return 0
	}
	return group.Set(s)
}

// Vector reads a vector.
func (r *Reader) Vector() wire.Vector {
	v := make(wire.Vector, r.in.n)
	for i := range v {
		incarnation := r.Uint()
		r.Check(incarnation>>32 == 0)
		v[i] = wire.Position{Incarnation: uint32(incarnation), Seq: r.Uint()}
	}
	return v
}

// Bytes reads bytes, which nobody may change.
func (r *Reader) Bytes() []byte { return r.take(r.Uint()) }

// Update reads an update of a client.
func (r *Reader) Update() (u wire.Update) {
	copy(u.Client[:], r.take(uint64(len(u.Client))))
	u.Seq = r.Uint()
	copy(u.Sig[:], r.take(uint64(len(u.Sig))))
	u.Payload = r.Bytes()
	return u
}

// Envelope reads a message of one of some kinds, of any if none is named; nil if there was none.
func (r *Reader) Envelope(kinds ...wire.Kind) *wire.Envelope {
	at := r.Uint()
	if at == 0 || r.bad {
		return nil
	}
	if at > uint64(len(r.in.messages)) {
		r.Check(false)
		return nil
	}
	e := r.in.messages[at-1]
	for _, k := range kinds {
		if e.Kind == k {
			return e
		}
	}
	if len(kinds) == 0 {
		return e
	}
	r.Check(false)
	return nil
}

// Envelopes reads a list of messages of one kind, or of any if kind is 0, some of which may be nil.
func (r *Reader) Envelopes(kind wire.Kind) []*wire.Envelope {
	n := r.Count(1)
	if n == 0 {
		return nil
	}
	kinds := []wire.Kind{kind}
	if kind == 0 {
		kinds = nil
	}
	list := make([]*wire.Envelope, n)
	for i := range list {
		list[i] = r.Envelope(kinds...)
	}
	return list
}

// ByReplica reads a list that has one place for each replica.
func (r *Reader) ByReplica(kind wire.Kind) []*wire.Envelope {
	list := r.Envelopes(kind)
	r.Check(len(list) == r.in.n)
	if r.bad {
		return make([]*wire.Envelope, r.in.n)
	}
	for i, e := range list {
		r.Check(e == nil || e.Sender == group.FromIndex(i))
	}
	return list
}

// Message reads a message that nobody has signed; nil is nothing.
func Message[M wire.Message](r *Reader) (m M) {
	var none M
	if e := r.Envelope(none.Kind()); e != nil {
		m = e.Msg.(M)
	}
	return m
}
