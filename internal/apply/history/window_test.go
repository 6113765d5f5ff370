package history

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"testing"

	"pgregory.net/rapid"

	"github.com/primebft/prime/app"
)

func bytesOf(t *rapid.T, w *Window) []byte {
	var b bytes.Buffer
	if _, err := w.Snapshot().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// TestWindowIsBounded: a window keeps its limit and has the same bytes however its records were batched, also after it
// was loaded from its own snapshot. While it is complete, these are the bytes of the history.
func TestWindowIsBounded(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.IntRange(100, 5000).Draw(t, "limit")
		single, batched := NewWindow(limit), NewWindow(limit)
		var chain app.Chain
		joined, ordinal, last := head(), uint64(0), uint32(0)
		for range rapid.IntRange(1, 12).Draw(t, "batches") {
			version, file := rapid.IntRange(0, 2).Draw(t, "version"), InMemory(0)
			var batch []app.Record
			before := last
			for range rapid.IntRange(1, 4).Draw(t, "ordinals") {
				ordinal++
				total := rapid.IntRange(1, 3).Draw(t, "total")
				for i := range total {
					batch = append(batch, app.Record{Ordinal: ordinal, Index: uint32(i + 1), Total: uint32(total),
						Payload: make([]byte, rapid.IntRange(0, 100).Draw(t, "payload"))})
					chain.Add(batch[len(batch)-1])
				}
				single.Add(batch[len(batch)-total:], version, last)
				last = uint32(total)
			}
			batched.Add(batch, version, before)
			got := bytesOf(t, batched)
			if !bytes.Equal(got, bytesOf(t, single)) || len(got) > headSize+recordSize+limit {
				t.Fatalf("%d bytes in batches, %d by ordinal", len(got), len(bytesOf(t, single)))
			}
			if rapid.Bool().Draw(t, "restart") {
				if err := batched.Load(bytes.NewReader(got)); err != nil {
					t.Fatal(err)
				}
			}
			if !single.Complete() {
				continue
			}
			file.Follow(batch[0].Ordinal-1, 0)
			_ = file.Add(batch)
			part, _ := file.Records()
			var all bytes.Buffer
			if _, err := Join(&all, version, chain.Sum, bytes.NewReader(joined), part); err != nil {
				t.Fatal(err)
			}
			if joined = all.Bytes(); !bytes.Equal(got, joined) {
				t.Fatal("a complete window differs from the history")
			}
		}
	})
}

// suffixBytes computes the content of a window from its definition: the longest suffix of whole ordinals that fits.
func suffixBytes(ordinals [][]app.Record, versions []int, limit int) []byte {
	for from := range ordinals {
		var records []byte
		for o := from; o < len(ordinals); o++ {
			if o > from && versions[o] != versions[o-1] {
				records = mark(versions[o]).AppendCanonical(records)
			}
			for _, r := range ordinals[o] {
				records = r.AppendCanonical(records)
			}
		}
		if len(records) > limit {
			continue
		}
		begin, first := head(), mark(versions[from])
		if from > 0 {
			first.Index = uint32(len(ordinals[from-1]))
		}
		if from > 0 || versions[0] != 0 {
			begin = first.AppendCanonical(begin)
		}
		return append(begin, records...)
	}
	return head()
}

// Replicas inspect and reload their windows at different times, which must not change the bytes of a checkpoint.
func TestWindowIsLongestSuffix(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.IntRange(100, 3*writeBytes).Draw(t, "limit")
		w, before := NewWindow(limit), uint32(0)
		var ordinals [][]app.Record
		var versions []int
		for o := range rapid.IntRange(1, 40).Draw(t, "ordinals") {
			batch := make([]app.Record, rapid.IntRange(1, 3).Draw(t, "total"))
			for i := range batch {
				batch[i] = app.Record{Ordinal: uint64(o + 1), Index: uint32(i + 1), Total: uint32(len(batch)),
					Payload: bytes.Repeat([]byte{byte(o)}, rapid.IntRange(0, limit/2).Draw(t, "payload"))}
			}
			ordinals, versions = append(ordinals, batch), append(versions, rapid.IntRange(0, 2).Draw(t, "version"))
			w.Add(batch, versions[o], before)
			before = uint32(len(batch))
			switch rapid.IntRange(0, 7).Draw(t, "inspection") {
			case 5:
				w.Complete()
			case 6:
				w.Size()
			case 7:
				if err := w.Load(bytes.NewReader(bytesOf(t, w))); err != nil {
					t.Fatal(err)
				}
			}
		}
		if got, want := bytesOf(t, w), suffixBytes(ordinals, versions, limit); !bytes.Equal(got, want) {
			t.Fatalf("the window (%d bytes) is not the longest suffix that fits (%d bytes)", len(got), len(want))
		}
	})
}

// numbered returns an ordinal of three records whose payloads have 1,000 bytes each.
func numbered(ordinal int) []app.Record {
	records := make([]app.Record, 3)
	for i := range records {
		records[i] = app.Record{Ordinal: uint64(ordinal), Index: uint32(i + 1), Total: 3,
			Payload: bytes.Repeat([]byte{byte(ordinal)}, 1000)}
	}
	return records
}

// The checkpoint worker writes a snapshot while the window changes and the caller of Add reuses its batches.
func TestWindowSnapshotIsIsolated(t *testing.T) {
	t.Parallel()
	const limit, count = 4 * writeBytes, 100
	w := NewWindow(limit)
	var ordinals [][]app.Record
	for o := 1; o <= count; o++ {
		batch := numbered(o)
		w.Add(batch, 0, 3)
		clear(batch[0].Payload)
		clear(batch)
		ordinals = append(ordinals, numbered(o))
	}
	want, snapshot := suffixBytes(ordinals, make([]int, count), limit), w.Snapshot()
	from, to := io.Pipe()
	go func() {
		n, err := snapshot.WriteTo(to)
		if n != int64(len(want)) {
			t.Errorf("WriteTo returned %d, want %d", n, len(want))
		}
		to.CloseWithError(err)
	}()
	for o := count + 1; o <= 2*count; o++ {
		w.AddShared(numbered(o), 1, 3)
	}
	w.Reset()
	if got, err := io.ReadAll(from); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the snapshot changed after it was taken (error: %v)", err)
	}
	if _, err := snapshot.WriteTo(to); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("writing to a closed pipe returned %v", err)
	}
}

// A batch may exceed the limit, and does not change earlier snapshots.
func TestWindowContentAfterLargeBatches(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.IntRange(100, 3*writeBytes).Draw(t, "limit")
		sizes := rapid.SampledFrom([]int{1, limit / 7, limit / 4, limit / 3, limit + 1})
		w := NewWindow(limit)
		var ordinals [][]app.Record
		var versions []int
		snapshots := map[int]app.Snapshot{} // by number of ordinals
		for range 3 {
			version, before := rapid.IntRange(0, 1).Draw(t, "version"), uint32(min(1, len(ordinals)))
			var batch []app.Record
			for _, size := range rapid.SliceOfN(sizes, 5, 15).Draw(t, "payloads") {
				r := app.Record{Ordinal: uint64(len(ordinals) + 1), Index: 1, Total: 1}
				r.Payload = bytes.Repeat([]byte{byte(r.Ordinal)}, size)
				batch = append(batch, r)
				ordinals, versions = append(ordinals, []app.Record{r}), append(versions, version)
			}
			w.Add(batch, version, before)
			snapshots[len(ordinals)] = w.Snapshot()
		}
		for n, snapshot := range snapshots {
			var got bytes.Buffer
			_, _ = snapshot.WriteTo(&got)
			if !bytes.Equal(got.Bytes(), suffixBytes(ordinals[:n], versions, limit)) {
				t.Fatalf("the snapshot after %d ordinals is not the longest suffix that fits", n)
			}
		}
	})
}

// A window never begins inside an ordinal.
func TestWindowDropsPartialOrdinal(t *testing.T) {
	t.Parallel()
	w := NewWindow(writeBytes)
	w.Add(append(numbered(1)[1:], numbered(2)...), 0, 0)
	if want := 3 * (recordSize + 1000); w.Size() != want || w.Complete() {
		t.Errorf("size %d, complete %t; want %d, false", w.Size(), w.Complete(), want)
	}
}

// BenchmarkWindow compares adding a record of 200 bytes to a full window with adding it to the digest of the stream,
// which every replica does anyway.
func BenchmarkWindow(b *testing.B) {
	batch := []app.Record{{Ordinal: 2, Index: 1, Total: 1, Payload: make([]byte, 200)}}
	b.Run("window", func(b *testing.B) {
		for w := NewWindow(16 << 20); b.Loop(); {
			w.AddShared(batch, 0, 1)
		}
	})
	b.Run("digest", func(b *testing.B) {
		for chain := new(app.Chain); b.Loop(); {
			chain.Add(batch[0])
		}
	})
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
