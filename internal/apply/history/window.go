package history

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"

	"github.com/primebft/prime/app"
)

// Window holds the most recent records of a stream: as many whole ordinals as fit into a number of bytes. Its content
// depends only on the records and their versions, not on how they were batched, or on whether it was loaded in between.
type Window struct {
	limit    int
	segments []segment // oldest first; until trim runs, they may hold more than limit bytes
	size     int       // bytes in segments
	spare    []byte    // empty buffer of a dropped segment, for reuse
	first    int       // application version of the oldest record
	before   uint32    // records of the ordinal before the oldest
	last     int       // application version of the newest record
}

// segmentBytes is the capacity of a segment, unless its one record is larger.
const segmentBytes = 64 << 10

// segment is a part of a window. It is only appended to, so a snapshot can be read meanwhile.
type segment struct {
	buffer  []byte // backing array of records, with length 0
	records []byte // whole canonical records and marks
	version int    // application version after the last of them
	total   uint32 // records of the last record's ordinal
	shared  bool   // a snapshot refers to the buffer, so it must not be reused
}

// NewWindow returns an empty window of limit bytes.
func NewWindow(limit int) *Window { return &Window{limit: limit} }

// Reset empties the window.
func (w *Window) Reset() { *w = Window{limit: w.limit} }

// Add appends whole ordinals of one application version, and drops the oldest ones that no longer fit. before is the
// number of records of the ordinal before the batch.
func (w *Window) Add(batch []app.Record, version int, before uint32) {
	if w.size == 0 {
		w.first, w.before = version, before
	} else if version != w.last {
		m := mark(version)
		w.append(&m, version, w.segments[len(w.segments)-1].total)
	}
	w.last = version
	for i := range batch {
		w.append(&batch[i], version, batch[i].Total)
		w.evict() // after each record, so that the rest of a large batch can reuse the memory
	}
}

// evict drops the segments that are entirely beyond the limit. Unlike trim, it does not parse old records, which are
// no longer in the CPU's cache.
func (w *Window) evict() {
	for len(w.segments) > 0 && w.size-len(w.segments[0].records) > w.limit {
		w.first, w.before = w.segments[0].version, w.segments[0].total
		w.dropSegment()
	}
}

func (w *Window) append(r *app.Record, version int, total uint32) {
	size, n := recordSize+len(r.Payload), len(w.segments)
	if n == 0 || cap(w.segments[n-1].records)-len(w.segments[n-1].records) < size {
		buffer := w.spare
		if w.spare = nil; cap(buffer) < size {
			buffer = make([]byte, 0, max(size, min(w.limit, segmentBytes)))
		}
		w.segments, n = append(w.segments, segment{buffer: buffer, records: buffer}), n+1
	}
	s := &w.segments[n-1]
	s.records, s.version, s.total = r.AppendCanonical(s.records), version, total
	w.size += size
}

func (w *Window) dropSegment() {
	s := &w.segments[0]
	if !s.shared && cap(s.buffer) <= segmentBytes {
		w.spare = s.buffer
	}
	w.size -= len(s.records)
	*s, w.segments = segment{}, w.segments[1:]
}

// trim drops records until the window fits its limit and begins with an ordinal's first record.
func (w *Window) trim() {
	for w.size > 0 {
		s := &w.segments[0]
		oldest := parse(s.records)
		if isMark(&oldest) {
			w.first = int(oldest.Seq)
		} else if w.size <= w.limit && oldest.Index == 1 {
			return
		} else {
			w.before = oldest.Total
		}
		size := recordSize + int(binary.LittleEndian.Uint32(s.records[recordSize-4:]))
		if s.records, w.size = s.records[size:], w.size-size; len(s.records) == 0 {
			w.dropSegment()
		}
	}
}

// Load replaces the content by the most recent records of a history, which may begin at any ordinal.
func (w *Window) Load(from io.Reader) error {
	w.Reset()
	for r, before := NewReader(from), uint32(0); ; {
		batch, err := r.Batch(app.Position{}, 1024, bufferSize)
		if len(batch) > 0 {
			w.Add(batch, r.Version(), cmp.Or(before, r.Before()))
			before = batch[len(batch)-1].Total
		}
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// Size is how many bytes the window holds.
func (w *Window) Size() int {
	w.trim()
	return w.size
}

// Complete reports whether the window begins with the first record of the stream.
func (w *Window) Complete() bool {
	return w.size <= w.limit && w.Size() > 0 && parse(w.segments[0].records).Ordinal == 1
}

// Snapshot is the window as it is now, in the format of a history. A complete window has the bytes that Join writes.
// Any other begins with a mark whose Index is the number of records of the ordinal before; see Reader.Before.
func (w *Window) Snapshot() app.Snapshot {
	begin := head()
	if w.Size() > 0 && (w.first != 0 || !w.Complete()) {
		m := mark(w.first)
		m.Index = w.before
		begin = m.AppendCanonical(begin)
	}
	parts := append(make(windowSnapshot, 0, 1+len(w.segments)), begin)
	for i := range w.segments {
		w.segments[i].shared = true
		parts = append(parts, w.segments[i].records)
	}
	return parts
}

type windowSnapshot [][]byte

// WriteTo implements app.Snapshot.
func (s windowSnapshot) WriteTo(to io.Writer) (written int64, err error) {
	for _, part := range s {
		n, err := to.Write(part)
		if written += int64(n); err != nil {
			return written, err
		}
	}
	return written, nil
}

// Release implements app.Snapshot.
func (windowSnapshot) Release() {}
