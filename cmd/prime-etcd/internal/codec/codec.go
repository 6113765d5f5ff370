// Package codec is the encoding of updates and snapshots. Protobuf promises equal bytes only within one build, and
// replicas with different builds have to write equal snapshots.
package codec

import (
	"encoding/binary"
	"errors"
)

// ErrMalformed says that bytes are not what a Writer wrote.
var ErrMalformed = errors.New("malformed encoding")

// Writer is what has been encoded so far.
type Writer []byte

// Int appends a number, as a varint of its two's complement.
func (w *Writer) Int(n int64) { *w = binary.AppendUvarint(*w, uint64(n)) }

// Count appends how many of something follow.
func (w *Writer) Count(n int) { w.Int(int64(n)) }

// Bytes appends a length and so many bytes.
func (w *Writer) Bytes(b []byte) {
	w.Count(len(b))
	*w = append(*w, b...)
}

// Bool appends 0 or 1.
func (w *Writer) Bool(is bool) {
	if is {
		w.Int(1)
	} else {
		w.Int(0)
	}
}

// Reader decodes any bytes. After the first fault it returns zeros, and End says so.
type Reader struct {
	rest []byte
	bad  bool
}

// NewReader reads b, which what it returns points into.
func NewReader(b []byte) *Reader { return &Reader{rest: b} }

// Int reads a number.
func (r *Reader) Int() int64 {
	n, size := binary.Uvarint(r.rest)
	if size <= 0 {
		r.Fail()
		return 0
	}
	r.rest = r.rest[size:]
	return int64(n)
}

// Count reads how many of something follow. Each takes a byte at least, so no count makes the caller loop for long.
func (r *Reader) Count() int {
	n := r.Int()
	if n < 0 || n > int64(len(r.rest)) {
		r.Fail()
		return 0
	}
	return int(n)
}

// Bytes reads a length and so many bytes.
func (r *Reader) Bytes() []byte {
	n := r.Count()
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

// Bool reads what Writer.Bool wrote.
func (r *Reader) Bool() bool { return r.Int() != 0 }

// More reports whether anything is left.
func (r *Reader) More() bool { return len(r.rest) > 0 }

// Fail notes that what was read makes no sense.
func (r *Reader) Fail() { r.rest, r.bad = nil, true }

// End is ErrMalformed if anything was wrong, or is left.
func (r *Reader) End() error {
	if r.bad || r.More() {
		return ErrMalformed
	}
	return nil
}
