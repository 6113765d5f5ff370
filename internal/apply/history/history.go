// Package history keeps the records of a stream, for applications that have no other way to their state than to be
// given every record again (docs/spec/checkpoints.md).
//
// A history is a head with its version, and the records in the canonical form that the digest of the stream is computed
// over. It has no checksums of its own: that digest, which a quorum of replicas vouches for, shows whether it is right.
// Checkpoints contain this format. A File stores the records of the running epoch more compactly, with checksums.
package history

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/primebft/prime/app"
)

// Version is that of the histories that this package writes and reads.
const Version = 1

const (
	magic      = "prime-history"
	headSize   = len(magic) + 2
	recordSize = 4 + 8 + 4 + 4 + 1 + 32 + 8 + 8 + 4 // of a record without its payload
	bufferSize = 256 << 10
)

// Errors of histories.
var (
	// ErrVersion is a history of another version of Prime.
	ErrVersion = errors.New("history: written in another format")
	// ErrDamaged is a history that is not as it was written.
	ErrDamaged = errors.New("history: damaged")
)

// head is what a history begins with.
func head() []byte { return binary.LittleEndian.AppendUint16([]byte(magic), Version) }

// Reader reads a history.
type Reader struct {
	from   *bufio.Reader
	begun  bool
	last   app.Position // of the record before
	bytes  int64
	before uint32

	version int         // of the application, for the next records
	ahead   *app.Record // has been read, and is for another version than those before
}

// NewReader reads a history from the beginning.
func NewReader(from io.Reader) *Reader { return &Reader{from: bufio.NewReaderSize(from, bufferSize)} }

// Bytes is the size of the records that have been read, counted as by File.Size.
func (r *Reader) Bytes() int64 { return r.bytes }

// Before is the number of records of the ordinal before the first, once a record has been read; 0 in a whole history.
func (r *Reader) Before() uint32 { return r.before }

// Version is which version of the application the records of the last Batch are for.
func (r *Reader) Version() int { return r.version }

// Next is the next record; io.EOF after the last. ErrVersion, ErrDamaged, or an error of what is read.
func (r *Reader) Next() (next app.Record, err error) {
	if !r.begun {
		if err := r.begin(); err != nil {
			return next, err
		}
	}
	var b [recordSize]byte
	if _, err := io.ReadFull(r.from, b[:]); err != nil {
		return next, torn(err, io.ErrUnexpectedEOF)
	}
	next = parse(b[:])
	if isMark(&next) {
		r.before = max(r.before, next.Index)
		return next, nil
	}
	if at := next.Position(); r.last != (app.Position{}) && !Follows(r.last, at) {
		return next, fmt.Errorf("%w: record %s comes after %s", ErrDamaged, at, r.last)
	}
	if size := int64(binary.LittleEndian.Uint32(b[69:])); size > 0 {
		var payload bytes.Buffer // grows with what is there, whatever the length says
		if _, err := io.CopyN(&payload, r.from, size); err != nil {
			return next, torn(err, io.EOF)
		}
		next.Payload = payload.Bytes()
	}
	r.last = next.Position()
	r.bytes += sizeOf(&next)
	return next, nil
}

// parse decodes a canonical record without its payload.
func parse(b []byte) app.Record {
	return app.Record{
		Epoch: binary.LittleEndian.Uint32(b[0:]), Ordinal: binary.LittleEndian.Uint64(b[4:]),
		Index: binary.LittleEndian.Uint32(b[12:]), Total: binary.LittleEndian.Uint32(b[16:]), Origin: int(b[20]),
		Client: [32]byte(b[21:]), Seq: binary.LittleEndian.Uint64(b[53:]), Time: int64(binary.LittleEndian.Uint64(b[61:])),
	}
}

// begin reads the head.
func (r *Reader) begin() error {
	var b [headSize]byte
	if _, err := io.ReadFull(r.from, b[:]); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF // not even an empty one is so short
		}
		return torn(err, io.ErrUnexpectedEOF)
	}
	if string(b[:len(magic)]) != magic {
		return fmt.Errorf("%w: invalid file header", ErrDamaged)
	}
	if version := binary.LittleEndian.Uint16(b[len(magic):]); version != Version {
		return fmt.Errorf("%w: it has version %d and this program reads version %d; use a newer version of Prime",
			ErrVersion, version, Version)
	}
	r.begun = true
	return nil
}

// torn is err, or ErrDamaged if it says that the end came inside of something.
func torn(err, end error) error {
	if errors.Is(err, end) {
		return fmt.Errorf("%w: its end is missing", ErrDamaged)
	}
	return err
}

// A mark stands before the first record that is for another version of the application than those before. It has the
// form of a record of ordinal 0, with the version as its number.
func mark(version int) app.Record { return app.Record{Seq: uint64(version)} }

func isMark(r *app.Record) bool { return r.Ordinal == 0 }

// Batch is the next records after a position, as an application is given them: whole ordinals for one version, until
// there are so many records or bytes. It returns what there is also with an error, which is io.EOF after the last
// record.
func (r *Reader) Batch(after app.Position, records, size int) (batch []app.Record, err error) {
	if r.ahead != nil {
		r.version, r.ahead = int(r.ahead.Seq), nil
	}
	whole := 0
	for {
		next, err := r.Next()
		if err != nil {
			return batch[:whole], err
		}
		if isMark(&next) {
			if len(batch) > 0 {
				r.ahead = &next
				return batch, nil
			}
			r.version = int(next.Seq)
			continue
		}
		if !after.Less(next.Position()) {
			continue
		}
		batch = append(batch, next)
		size -= recordSize + len(next.Payload)
		if next.Index != next.Total {
			continue
		}
		if whole = len(batch); whole >= records || size <= 0 {
			return batch, nil
		}
	}
}

// Follows reports whether a record may be the next one after another; the zero Position is before all.
func Follows(last, next app.Position) bool {
	return next == app.Position{Ordinal: last.Ordinal, Index: last.Index + 1} ||
		next == app.Position{Ordinal: last.Ordinal + 1, Index: 1}
}

// Sum is the digest of the stream that a history contains, up to an ordinal or to its end.
func Sum(from io.Reader, last uint64) ([32]byte, error) {
	var chain app.Chain
	for r := NewReader(from); ; {
		next, err := r.Next()
		switch {
		case errors.Is(err, io.EOF), err == nil && next.Ordinal > last:
			return chain.Sum, nil
		case err != nil:
			return [32]byte{}, err
		case !isMark(&next):
			chain.Add(next)
		}
	}
}

// Join writes one history of several parts, each of which goes on where the one before has ended, from the first record
// of the stream on. version is which version of the application the last part is for, and sum the digest of the stream
// up to the last record: ErrDamaged if they have another.
func Join(to io.Writer, version int, sum [32]byte, parts ...io.Reader) (int64, error) {
	return io.Copy(to, joined(version, &sum, parts))
}

// JoinUnchecked is Join for a history that is still growing, so that its digest is unknown.
func JoinUnchecked(to io.Writer, version int, parts ...io.Reader) (int64, error) {
	return io.Copy(to, joined(version, nil, parts))
}

// joined is the history that Join writes.
func joined(version int, sum *[32]byte, parts []io.Reader) io.Reader {
	var (
		chain  app.Chain
		r      *Reader
		last   app.Position
		marked int // version of the last mark
	)
	return &pieces{piece: head(), next: func(b []byte) ([]byte, error) {
		for len(parts) > 0 {
			if len(b) >= bufferSize {
				return b, nil
			}
			if r == nil {
				if r = NewReader(parts[0]); len(parts) == 1 && version != marked {
					b = mark(version).AppendCanonical(b)
				}
			}
			next, err := r.Next()
			switch {
			case errors.Is(err, io.EOF):
				r, parts = nil, parts[1:]
				continue
			case err != nil:
				return nil, err
			case isMark(&next):
				marked = int(next.Seq)
			case !Follows(last, next.Position()):
				return nil, fmt.Errorf("%w: record %s comes after %s", ErrDamaged, next.Position(), last)
			default:
				last = next.Position()
				chain.Add(next)
			}
			b = next.AppendCanonical(b)
		}
		if sum != nil && chain.Sum != *sum {
			return nil, fmt.Errorf("%w: its records have the digest %x, but the stream has %x", ErrDamaged,
				chain.Sum[:8], sum[:8])
		}
		return b, io.EOF
	}}
}
