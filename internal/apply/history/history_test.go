package history

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/storage"
	"pgregory.net/rapid"
)

// stream draws so many ordinals after one, and their digest with those before.
func stream(t *rapid.T, after uint64, ordinals int, chain *app.Chain) (all []app.Record) {
	for o := range uint64(ordinals) {
		total := rapid.Uint32Range(1, 3).Draw(t, "records")
		for i := range total {
			r := app.Record{
				Epoch: 2, Ordinal: after + o + 1, Index: i + 1, Total: total, Origin: rapid.IntRange(0, 7).Draw(t, "origin"),
				Client: [32]byte{byte(i)}, Seq: o, Time: rapid.Int64().Draw(t, "time"),
			}
			if text := rapid.SliceOfN(rapid.Byte(), 0, 50).Draw(t, "payload"); len(text) > 0 {
				r.Payload = text
			}
			chain.Add(r)
			all = append(all, r)
		}
	}
	return all
}

// TestHistoryOfEpochs: the histories of several epochs make one, which gives every record after any position, in whole
// ordinals. Whatever of it is missing or changed is found.
func TestHistoryOfEpochs(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "history")
	rapid.Check(t, func(t *rapid.T) {
		var (
			chain  app.Chain
			all    []app.Record
			before []byte
		)
		for range rapid.IntRange(1, 3).Draw(t, "epochs") {
			base := uint64(0)
			if len(all) > 0 {
				base = all[len(all)-1].Ordinal
			}
			f, err := Open(Options{Path: path})
			if err != nil {
				t.Fatal(err)
			}
			f.Follow(base, int64(len(before)))
			late := all[max(0, len(all)-2):] // the application may have been slow
			next := stream(t, base, rapid.IntRange(1, 10).Draw(t, "ordinals"), &chain)
			for _, batch := range [][]app.Record{late, next} {
				if err := f.Add(batch); err != nil {
					t.Fatal(err)
				}
			}
			all = append(all, next...)
			last, err := f.Records()
			if err != nil {
				t.Fatal(err)
			}
			parts := []io.Reader{last}
			if base > 0 {
				parts = []io.Reader{bytes.NewReader(before), last}
			}
			var joined bytes.Buffer
			if n, err := Join(&joined, 0, chain.Sum, parts...); err != nil || n != int64(joined.Len()) {
				t.Fatalf("%d bytes of %d: %v", n, joined.Len(), err)
			}
			before = joined.Bytes()
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
		}
		at := rapid.IntRange(0, len(all)).Draw(t, "has")
		for at > 0 && all[at-1].Index != all[at-1].Total {
			at--
		}
		after := app.Position{}
		if at > 0 {
			after = all[at-1].Position()
		}
		want := append([]app.Record(nil), all[at:]...)
		if got, err := read(before, after); !errors.Is(err, io.EOF) || !reflect.DeepEqual(got, want) {
			t.Fatalf("after %s: %v, %v; want %v", after, got, err, want)
		}
		harmed := bytes.Clone(before)
		harmed[rapid.IntRange(0, len(harmed)-1).Draw(t, "damage")]++
		short := before[:rapid.IntRange(0, len(before)-1).Draw(t, "length")]
		for _, text := range [][]byte{harmed, short} {
			_, err := Join(io.Discard, 0, chain.Sum, bytes.NewReader(text))
			if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrVersion) {
				t.Fatalf("a damaged history is believed: %v", err)
			}
		}
	})
}

// read is all records after a position, in small batches.
func read(text []byte, after app.Position) (all []app.Record, err error) {
	for r := NewReader(bytes.NewReader(text)); err == nil; {
		var batch []app.Record
		if batch, err = r.Batch(after, 2, 100); len(batch) > 0 && batch[len(batch)-1].Index != batch[len(batch)-1].Total {
			return nil, fmt.Errorf("a batch ends with %v", batch[len(batch)-1])
		}
		all = append(all, batch...)
	}
	return all, err
}

// TestHistoryIsLimited: a history takes no more than its limit, with what earlier epochs have of it.
func TestHistoryIsLimited(t *testing.T) {
	t.Parallel()
	f, err := Open(Options{Path: filepath.Join(t.TempDir(), "history"), MaxBytes: 1000})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	f.Follow(7, 600)
	record := []app.Record{{Ordinal: 8, Index: 1, Total: 1, Payload: make([]byte, 200)}}
	if err := f.Add(record); err != nil {
		t.Fatal(err)
	}
	record[0].Ordinal++
	if err := f.Add(record); !errors.Is(err, storage.ErrFull) {
		t.Errorf("%d bytes are kept: %v", f.Size(), err)
	}
	if _, err := f.Records(); !errors.Is(err, storage.ErrFull) {
		t.Errorf("a history that lacks records can be read: %v", err)
	}
}
