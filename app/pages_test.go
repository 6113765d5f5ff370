package app_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"testing"
	"testing/iotest"

	"github.com/primebft/prime/app"
)

// counters is an application with 65,536 counters. Pages provides its Snapshot and Restore.
type counters struct{ app.Pages }

func (c *counters) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(r app.Record) []byte {
		if len(r.Payload) != 2 {
			return nil
		}
		value, offset := make([]byte, 8), 8*int64(binary.BigEndian.Uint16(r.Payload))
		_, _ = c.ReadAt(value, offset) // stays zero after the end
		binary.BigEndian.PutUint64(value, binary.BigEndian.Uint64(value)+1)
		_, _ = c.WriteAt(value, offset) // cannot fail at such an offset
		return value
	}).Deliver(batch)
}

func ExamplePages() {
	increment := []app.Record{{Origin: 1, Client: [32]byte{1}, Payload: []byte{0xff, 0xff}}}
	var a, b app.Snapshotter = new(counters), new(counters)
	a.Deliver(increment)
	snapshot, _ := a.Snapshot()
	defer snapshot.Release()
	a.Deliver(increment) // does not change the snapshot

	var transfer bytes.Buffer
	if _, err := snapshot.WriteTo(&transfer); err != nil {
		panic(err)
	}
	if err := b.Restore(&transfer); err != nil {
		panic(err)
	}
	fmt.Println(a.Deliver(increment)[0][7], b.Deliver(increment)[0][7])
	// Output: 3 2
}

func bytesOf(t *testing.T, s app.Snapshot) []byte {
	t.Helper()
	defer s.Release()
	var b bytes.Buffer
	if n, err := s.WriteTo(&b); err != nil || n != int64(b.Len()) {
		t.Fatalf("%d of %d bytes: %v", n, b.Len(), err)
	}
	return b.Bytes()
}

// TestPagesAsFile compares pages with a byte slice, at offsets around the page boundaries. Each snapshot is written
// only after further changes.
func TestPagesAsFile(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	offset := func() int { return max(0, rng.IntN(3)*app.PageBytes+rng.IntN(9)-4) }
	var p app.Pages
	var file, before []byte
	resize := func(size int) { file = append(file, make([]byte, max(0, size-len(file)))...)[:size] }
	held, _ := p.Snapshot()
	for i := range 100 {
		switch at, b := offset(), bytes.Repeat([]byte{byte(i + 1)}, 1+rng.IntN(8)); rng.IntN(4) {
		case 0:
			resize(at)
			if err := p.Truncate(int64(at)); err != nil {
				t.Fatal(err)
			}
		case 1:
			if !bytes.Equal(bytesOf(t, held), before) {
				t.Fatalf("step %d: the snapshot has changed", i)
			}
			if i%2 == 0 {
				if err := p.Restore(iotest.DataErrReader(bytes.NewReader(before))); err != nil {
					t.Fatal(err)
				}
				file = before
			}
			held, _ = p.Snapshot()
			before = bytes.Clone(file)
		default:
			resize(max(len(file), at+len(b)))
			if n, err := p.WriteAt(b, int64(at)); n != copy(file[at:], b) || err != nil {
				t.Fatal(n, err)
			}
		}
		got := make([]byte, len(file)+1)
		if n, err := p.ReadAt(got, 0); err != io.EOF || !bytes.Equal(got[:n], file) || p.Size() != int64(n) {
			t.Fatalf("step %d: read %d bytes of %d: %v", i, n, len(file), err)
		}
	}
}

func TestPagesRefuse(t *testing.T) {
	t.Parallel()
	var p app.Pages
	_, _ = p.WriteAt([]byte("state"), 0)
	for _, offset := range []int64{-1, 64<<30 + 1, math.MaxInt64} {
		_, unread := p.ReadAt(make([]byte, 1), offset)
		if _, err := p.WriteAt([]byte("x"), offset); err == nil || unread == nil || p.Truncate(offset) == nil {
			t.Errorf("offset %d is accepted", offset)
		}
	}
	cut := io.MultiReader(bytes.NewReader([]byte("other")), iotest.ErrReader(io.ErrUnexpectedEOF))
	err := p.Restore(cut)
	if s, _ := p.Snapshot(); !errors.Is(err, io.ErrUnexpectedEOF) || string(bytesOf(t, s)) != "state" {
		t.Errorf("a truncated snapshot was restored: %v", err)
	}
}

// pagedFile is a checkpoint file that counts the pages which it loads, and the bytes which are read from it.
type pagedFile struct {
	bytes.Buffer
	known       map[[32]byte][]byte
	loads, read int
}

func (f *pagedFile) WritePage(digest *[32]byte, load func() ([]byte, error)) (*[32]byte, error) {
	if digest == nil {
		page, _ := load()
		digest = new(sha256.Sum256(page))
		f.known[*digest] = bytes.Clone(page)
		f.loads++
	}
	_, err := f.Write(f.known[*digest])
	return digest, err
}

func (f *pagedFile) NextPage() *[32]byte {
	if f.Len() < app.PageBytes {
		return nil
	}
	return new(sha256.Sum256(f.Bytes()[:app.PageBytes]))
}

func (f *pagedFile) SkipPage() error {
	f.Next(app.PageBytes)
	return nil
}

func (f *pagedFile) Read(b []byte) (int, error) {
	n, err := f.Buffer.Read(b)
	f.read += n
	return n, err
}

// TestCostOfPages: a checkpoint loads only the changed pages, and Restore reads only the pages that differ.
func TestCostOfPages(t *testing.T) {
	t.Parallel()
	var p app.Pages
	f := &pagedFile{known: map[[32]byte][]byte{}}
	checkpoint := func(want int) {
		t.Helper()
		f.Reset()
		f.loads = 0
		s, _ := p.Snapshot()
		defer s.Release()
		if _, err := s.WriteTo(f); err != nil || f.loads != want {
			t.Fatalf("%d pages were loaded, want %d: %v", f.loads, want, err)
		}
	}
	for _, page := range []int64{0, 1, 2, 6} {
		_, _ = p.WriteAt([]byte{1, byte(page)}, page*app.PageBytes)
	}
	checkpoint(4) // three written pages, and one for all zeros; the end is no whole page
	_, _ = p.WriteAt([]byte("new"), app.PageBytes)
	checkpoint(1)
	want := bytes.Clone(f.Bytes())
	_, _ = p.WriteAt([]byte("discarded"), 2*app.PageBytes)
	if err := p.Restore(f); err != nil || f.read != app.PageBytes+2 {
		t.Fatalf("%d bytes were read: %v", f.read, err)
	}
	if checkpoint(0); !bytes.Equal(f.Bytes(), want) {
		t.Error("the restored state differs")
	}
}
