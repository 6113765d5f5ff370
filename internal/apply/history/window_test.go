package history

import (
	"bytes"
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

// A full window reuses the memory of dropped records, but never memory that a snapshot refers to.
func TestWindowReusesOnlyUnsharedMemory(t *testing.T) {
	w, ordinal := NewWindow(4*segmentBytes), uint64(0)
	batch := []app.Record{{Index: 1, Total: 1, Payload: make([]byte, 1000)}}
	turnOver := func() {
		for range 1000 {
			ordinal++
			batch[0].Ordinal = ordinal
			w.Add(batch, 0, 1)
		}
	}
	turnOver()
	snapshot := w.Snapshot()
	var before, after bytes.Buffer
	_, _ = snapshot.WriteTo(&before)
	if perRecord := recordSize + 1000; w.Size() != 4*segmentBytes/perRecord*perRecord {
		t.Errorf("the window holds %d bytes, want as many whole records as fit into %d", w.Size(), 4*segmentBytes)
	}
	turnOver()
	// 1,000 records fill 16 segments. Only the list of segments is reallocated.
	if allocations := testing.AllocsPerRun(10, turnOver); allocations > 8 {
		t.Errorf("%.0f allocations for 1,000 records, want at most 8", allocations)
	}
	if _, _ = snapshot.WriteTo(&after); !bytes.Equal(before.Bytes(), after.Bytes()) {
		t.Error("later records changed a snapshot")
	}
}

// BenchmarkWindow compares adding a record of 200 bytes to a full window with adding it to the digest of the stream,
// which every replica does anyway.
func BenchmarkWindow(b *testing.B) {
	batch := []app.Record{{Ordinal: 2, Index: 1, Total: 1, Payload: make([]byte, 200)}}
	b.Run("window", func(b *testing.B) {
		for w := NewWindow(16 << 20); b.Loop(); {
			w.Add(batch, 0, 1)
		}
	})
	b.Run("digest", func(b *testing.B) {
		for chain := new(app.Chain); b.Loop(); {
			chain.Add(batch[0])
		}
	})
}
