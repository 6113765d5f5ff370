package file_test

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"unsafe"

	"github.com/primebft/prime/internal/lab/storage/storagetest"
	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/file"
)

// strict is the disk of the machine, whose files insist on whole pages once they have been told to expect them.
type strict struct {
	file.System
	pages *int // that were written so
}

type strictFile struct {
	file.File
	pages  *int
	direct bool
}

func (d strict) Create(path string) (file.File, error) { return d.wrap(d.System.Create(path)) }
func (d strict) Open(path string) (file.File, error)   { return d.wrap(d.System.Open(path)) }

func (d strict) wrap(f file.File, err error) (file.File, error) {
	return &strictFile{File: f, pages: d.pages}, err
}

func (f *strictFile) Direct() {
	f.direct = true
	f.File.(file.PageFile).Direct()
}

func (f *strictFile) WriteAt(b []byte, offset int64) (int, error) {
	at := uintptr(unsafe.Pointer(unsafe.SliceData(b)))
	if f.direct && (at%file.PageBytes != 0 || len(b)%file.PageBytes != 0 || offset%file.PageBytes != 0) {
		return 0, fmt.Errorf("%d bytes at %d, from %x", len(b), offset, at)
	}
	if f.direct {
		*f.pages += len(b) / file.PageBytes
	}
	return f.File.WriteAt(b, offset)
}

// TestWholePages: commits of any size, in segments that were made ready, are written as whole pages, and everything is
// there after a start that goes on in the middle of one.
func TestWholePages(t *testing.T) {
	t.Parallel()
	dir, pages := t.TempDir(), 0
	rng := rand.New(rand.NewPCG(1, 1))
	var all []storage.Record
	for range 4 {
		l, err := file.Open(filepath.Join(dir, "log"), file.Options{SegmentBytes: 64 << 10, Disk: strict{pages: &pages},
			Prepare: func(work func()) { work() }, Mark: filepath.Join(dir, "mark"), Salt: 7})
		if err != nil {
			t.Fatal(err)
		}
		for range 50 {
			first := len(all)
			for range 1 + rng.IntN(5) {
				r := storagetest.Numbered(uint64(len(all) + 1))
				r.Data = append(r.Data, make([]byte, rng.IntN(3000))...)
				all = append(all, r)
			}
			if err := l.Commit(all[first:]); err != nil {
				t.Fatal(err)
			}
		}
		read := 0
		if err := l.Read(1, func(number uint64, r storage.Record) error {
			read++
			if want := all[number-1]; r.Kind != want.Kind || string(r.Data) != string(want.Data) {
				t.Fatalf("record %d is not what it was", number)
			}
			return nil
		}); err != nil || read != len(all) {
			t.Fatalf("%d of %d records: %v", read, len(all), err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if pages < 200 {
		t.Errorf("only %d pages were written past the system's memory", pages)
	}
}
