package file_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/primebft/prime/internal/lab/storage/storagetest"
	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/file"
)

func writeAt(path string, b []byte, at int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, at)
	return errors.Join(err, f.Close())
}

// TestHugeSegment: a huge file gets the verdict of a small one with the same damage, and is not read into memory.
func TestHugeSegment(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	const size = 512 << 20
	for name, test := range map[string]struct {
		change func(path string, content []byte) error
		want   error
		cuts   int
	}{
		"zeros follow":   {func(string, []byte) error { return nil }, nil, 0},
		"garbage at end": {func(path string, _ []byte) error { return writeAt(path, []byte{1}, size-1) }, nil, 1},
		"no header": {func(path string, b []byte) error { return writeAt(path, make([]byte, len(b)), 0) },
			storage.ErrDamaged, 0},
		"distant proof": {func(path string, b []byte) error {
			half := len(b) / 2
			return errors.Join(writeAt(path, make([]byte, len(b)-half), int64(half)), writeAt(path, b[half:], size/2))
		}, storage.ErrDamaged, 0},
	} {
		t.Run(name, func(t *testing.T) {
			dir, cuts := t.TempDir(), 0
			o := file.Options{Note: func(file.Cut) { cuts++ }}
			l, err := file.Open(dir, o)
			if err != nil {
				t.Fatal(err)
			}
			path := filepath.Join(dir, "00000000000000000001.log")
			written := errors.Join(storagetest.Fill(l, 1, 101, 3), l.Close())
			content, err := os.ReadFile(path)
			if err = errors.Join(written, err, os.Truncate(path, size), test.change(path, content)); err != nil {
				t.Fatal(err)
			}
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			l, err = file.Open(dir, o)
			runtime.ReadMemStats(&after)
			if used := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, test.want) || used > size/2 || cuts != test.cuts {
				t.Fatalf("Open has allocated %d bytes and cut %d times: %v", used, cuts, err)
			}
			if err == nil && (l.Extent().Next != 101 || l.Close() != nil) {
				t.Errorf("the log has %+v, want 100 records", l.Extent())
			}
		})
	}
}

// TestHugeCommit: a segment that the writer has made larger than the limit of whole reads opens.
func TestHugeCommit(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	dir, data := t.TempDir(), bytes.Repeat([]byte{7}, storage.MaxRecord)
	want := []storage.Record{{Kind: 1, Data: []byte("a")}, {Kind: 2, Data: data}, {Kind: 3, Data: []byte("b")}}
	l, err := file.Open(dir, file.Options{})
	if err == nil {
		err = errors.Join(l.Commit(want), l.Close())
	}
	if err == nil {
		l, err = file.Open(dir, file.Options{})
	}
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	equal := 0
	err = l.Read(1, func(number uint64, r storage.Record) error {
		if r.Kind == want[number-1].Kind && bytes.Equal(r.Data, want[number-1].Data) {
			equal++
		}
		return nil
	})
	if err != nil || equal != len(want) {
		t.Errorf("%d of %d records were read: %v", equal, len(want), err)
	}
}
