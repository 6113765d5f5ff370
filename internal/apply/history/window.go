package history

import (
	"io"
	"slices"

	"github.com/primebft/prime/app"
)

// Window holds the most recent records of a stream: as many whole ordinals as fit into a number of bytes. Its content
// depends only on the records and their versions, not on how they were batched, or on whether it was loaded in between.
type Window struct {
	limit    int
	ordinals []windowOrdinal // oldest first
	size     int             // encoded bytes of the ordinals and of the marks between them
	before   uint32          // records of the ordinal before the oldest
}

// windowOrdinal is one ordinal in a window. Its records are immutable, so snapshots can share them.
type windowOrdinal struct {
	records []app.Record
	version int // of the application
	size    int // encoded bytes of the records
}

// NewWindow returns an empty window of limit bytes.
func NewWindow(limit int) *Window { return &Window{limit: limit} }

// Reset empties the window.
func (w *Window) Reset() { *w = Window{limit: w.limit} }

// AddShared appends the records of one ordinal, and drops the oldest ordinals that no longer fit. It does not copy the
// records, so neither they nor their payloads may change afterwards. version is that of the application, and before is
// the number of records of the previous ordinal.
func (w *Window) AddShared(records []app.Record, version int, before uint32) {
	if n := len(w.ordinals); n == 0 {
		w.before = before
	} else if w.ordinals[n-1].version != version {
		w.size += recordSize
	}
	size := len(records)*recordSize + payloadBytes(records)
	w.ordinals = append(w.ordinals, windowOrdinal{records: records, version: version, size: size})
	w.size += size
	for w.size > w.limit || len(w.ordinals) > 0 && w.ordinals[0].records[0].Index != 1 {
		w.dropOldest()
	}
}

// Add is like AddShared, but takes any number of whole ordinals and copies them.
func (w *Window) Add(batch []app.Record, version int, before uint32) {
	for len(batch) > 0 {
		n := 1
		for n < len(batch) && batch[n].Ordinal == batch[0].Ordinal {
			n++
		}
		w.AddShared(Clone(batch[:n]), version, before)
		batch, before = batch[n:], batch[n-1].Total
	}
}

func (w *Window) dropOldest() {
	oldest := w.ordinals[0]
	w.ordinals[0], w.ordinals = windowOrdinal{}, w.ordinals[1:]
	w.size, w.before = w.size-oldest.size, oldest.records[len(oldest.records)-1].Total
	if len(w.ordinals) > 0 && w.ordinals[0].version != oldest.version {
		w.size -= recordSize
	}
}

func payloadBytes(records []app.Record) (size int) {
	for i := range records {
		size += len(records[i].Payload)
	}
	return size
}

// Clone returns a deep copy of records, with all payloads in one allocation.
func Clone(records []app.Record) []app.Record {
	records = slices.Clone(records)
	payloads := make([]byte, 0, payloadBytes(records))
	for i := range records {
		if records[i].Payload == nil {
			continue
		}
		from := len(payloads)
		payloads = append(payloads, records[i].Payload...)
		records[i].Payload = slices.Clip(payloads[from:])
	}
	return records
}

// Size is the encoded size of the window's records in bytes.
func (w *Window) Size() int { return w.size }

// Complete reports whether the window begins with the first record of the stream.
func (w *Window) Complete() bool { return len(w.ordinals) > 0 && w.ordinals[0].records[0].Ordinal == 1 }

// Snapshot is the window as it is now, in the format of a history. A complete window has the bytes that Join writes.
// Any other begins with a mark whose Index is the number of records of the ordinal before; see Reader.Before.
// The snapshot may be written while the window changes.
func (w *Window) Snapshot() app.Snapshot {
	s := &windowSnapshot{begin: head(), ordinals: slices.Clone(w.ordinals)}
	if len(w.ordinals) > 0 && (w.ordinals[0].version != 0 || !w.Complete()) {
		m := mark(w.ordinals[0].version)
		m.Index = w.before
		s.begin = m.AppendCanonical(s.begin)
	}
	return s
}

// windowSnapshot encodes the records of a window when it is written.
type windowSnapshot struct {
	begin    []byte // what precedes the first record
	ordinals []windowOrdinal
}

// writeBytes is how many encoded bytes a windowSnapshot collects before it writes them.
const writeBytes = 32 << 10

// WriteTo implements app.Snapshot.
func (s *windowSnapshot) WriteTo(to io.Writer) (written int64, err error) {
	b := slices.Clone(s.begin)
	for i, o := range s.ordinals {
		if i > 0 && o.version != s.ordinals[i-1].version {
			b = mark(o.version).AppendCanonical(b)
		}
		for k := range o.records {
			if len(b) >= writeBytes {
				n, err := to.Write(b)
				if written, b = written+int64(n), b[:0]; err != nil {
					return written, err
				}
			}
			b = o.records[k].AppendCanonical(b)
		}
	}
	n, err := to.Write(b)
	return written + int64(n), err
}

// Release implements app.Snapshot.
func (*windowSnapshot) Release() {}
