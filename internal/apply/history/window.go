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
	limit   int
	records []byte // canonical records and marks; only appended to, so that Bytes can be read meanwhile
	first   int    // application version of the oldest record
	before  uint32 // records of the ordinal before the oldest
	last    int    // application version of the newest record
}

// NewWindow returns an empty window of limit bytes.
func NewWindow(limit int) *Window { return &Window{limit: limit} }

// Reset empties the window.
func (w *Window) Reset() { *w = Window{limit: w.limit} }

// Add appends whole ordinals of one application version, and drops the oldest ones that no longer fit. before is the
// number of records of the ordinal before the batch.
func (w *Window) Add(batch []app.Record, version int, before uint32) {
	size := recordSize
	for i := range batch {
		size += recordSize + len(batch[i].Payload)
	}
	if held := len(w.records); cap(w.records)-held < size {
		w.records = append(make([]byte, 0, 2*held+size), w.records...)
	}
	if len(w.records) == 0 {
		w.first, w.before = version, before
	} else if version != w.last {
		w.records = mark(version).AppendCanonical(w.records)
	}
	w.last = version
	for i := range batch {
		w.records = batch[i].AppendCanonical(w.records)
	}
	for len(w.records) > 0 {
		oldest := parse(w.records)
		if isMark(&oldest) {
			w.first = int(oldest.Seq)
		} else if len(w.records) <= w.limit && oldest.Index == 1 {
			return
		} else {
			w.before = oldest.Total
		}
		w.records = w.records[recordSize+int(binary.LittleEndian.Uint32(w.records[recordSize-4:])):]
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
func (w *Window) Size() int { return len(w.records) }

// Complete reports whether the window begins with the first record of the stream.
func (w *Window) Complete() bool { return len(w.records) > 0 && parse(w.records).Ordinal == 1 }

// Snapshot is the window as it is now, in the format of a history. A complete window has the bytes that Join writes.
// Any other begins with a mark whose Index is the number of records of the ordinal before; see Reader.Before.
func (w *Window) Snapshot() app.Snapshot {
	begin := head()
	if len(w.records) > 0 && (w.first != 0 || !w.Complete()) {
		m := mark(w.first)
		m.Index = w.before
		begin = m.AppendCanonical(begin)
	}
	return windowSnapshot{begin, w.records}
}

type windowSnapshot struct{ begin, records []byte }

// WriteTo implements app.Snapshot.
func (s windowSnapshot) WriteTo(to io.Writer) (int64, error) {
	n, err := to.Write(s.begin)
	if err != nil {
		return int64(n), err
	}
	m, err := to.Write(s.records)
	return int64(n + m), err
}

// Release implements app.Snapshot.
func (windowSnapshot) Release() {}
