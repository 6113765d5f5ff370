package snapshot

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/state/merkle"
)

// book is a state of pages in a store, with what the last checkpoint has cost.
type book struct {
	t       *testing.T
	disk    *counting
	store   *Store
	notes   []string
	ordinal uint64
	head    []byte
	pages   []*app.Page
	numbers []uint64 // what is on each
	last    uint64   // the last that was given

	loads, hashed int // pages, and bytes
}

func newBook(t *testing.T, pages int) *book {
	b := &book{t: t, disk: &counting{Disk: NewMemory(1 << 30)}, head: []byte("head"),
		pages: make([]*app.Page, pages), numbers: make([]uint64, pages)}
	for i := range pages {
		b.change(i)
	}
	b.open()
	return b
}

func (b *book) open() {
	b.store = openOn(b.t, b.disk, Options{Note: func(what string) { b.notes = append(b.notes, what) }})
}

func (b *book) change(i int) {
	b.last++
	b.pages[i], b.numbers[i] = new(app.Page), b.last
}

func (b *book) page(i int) []byte {
	return bytes.Repeat(binary.LittleEndian.AppendUint64(nil, b.numbers[i]), app.PageBytes/8)
}

func (b *book) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// begin begins the next checkpoint, and writes the first pages.
func (b *book) begin(pages int) *Writer {
	b.t.Helper()
	b.ordinal++
	b.loads, b.disk.written, b.disk.read = 0, 0, 0
	w, err := b.store.Begin(b.ordinal)
	b.check(err)
	_, err = w.Write(b.head)
	b.check(errors.Join(err, w.EndHead()))
	for i, p := range b.pages[:pages] {
		b.check(p.Write(w, func() ([]byte, error) {
			b.loads++
			return b.page(i), nil
		}))
	}
	return w
}

// next makes a checkpoint, which becomes stable.
func (b *book) next(pinned ...uint64) *Checkpoint {
	b.t.Helper()
	w := b.begin(len(b.pages))
	_, err := w.Write([]byte("tail"))
	b.check(err)
	m, err := w.Commit()
	b.check(errors.Join(err, b.store.Keep(b.ordinal, pinned...)))
	hashed, _ := w.Cost()
	b.hashed = int(hashed)
	return b.store.Find(m.Digest())
}

// cost demands that the last checkpoint has cost so many pages at most, beside head, tail, leaves and the page
// that it rechecks.
func (b *book) cost(when string, pages int) {
	b.t.Helper()
	for i := range b.pages {
		if newRecheck(b.ordinal, len(b.pages)).due(i + (len(b.head)+merkle.Size-1)/merkle.Size) {
			pages++
		}
	}
	most := (pages+1)*merkle.Size + 4*pageSize
	if b.loads > pages || b.hashed > most || b.disk.written > most || b.disk.read > most {
		b.t.Errorf("%s: %d pages loaded; bytes: %d hashed, %d written, %d read", when, b.loads, b.hashed,
			b.disk.written, b.disk.read)
	}
}

// plain demands that a checkpoint's file is that of one written without pages.
func (b *book) plain(c *Checkpoint) {
	b.t.Helper()
	var state []byte
	for i := range b.pages {
		state = append(state, b.page(i)...)
	}
	other := openOn(b.t, NewMemory(1<<30), Options{})
	m, err := write(other, b.ordinal, b.head, append(state, "tail"...))
	b.check(err)
	whole := func(c *Checkpoint) (all []byte) {
		b.check(c.CopyFile(func(piece []byte) error { all = append(all, piece...); return nil }))
		return all
	}
	if m != c.Manifest() || !bytes.Equal(whole(c), whole(other.Find(m.Digest()))) {
		b.t.Fatalf("checkpoint %d is another one than without pages", b.ordinal)
	}
}

// TestPagesCostWhatHasChanged: of a hundred pages one changes. A checkpoint costs that one, and a start none.
//
//make:test-slow
func TestPagesCostWhatHasChanged(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	b := newBook(t, 100)
	b.next()
	b.next()
	var c *Checkpoint
	for i := range 5 {
		b.change(17 * i)
		c = b.next()
		b.cost("as ever", 1)
	}
	b.plain(c)

	b.store.Close()
	b.disk.read = 0
	b.open()
	from := b.store.Find(c.Digest()).Application()
	for i := range b.pages {
		b.pages[i] = new(app.Page)
		b.check(b.pages[i].Skip(from))
	}
	if tail, err := io.ReadAll(from); err != nil || string(tail) != "tail" || b.disk.read > 5*pageSize {
		t.Errorf("a start reads %d bytes, and ends with %.20q: %v", b.disk.read, tail, err)
	}
	b.change(99)
	c = b.next()
	b.cost("after a start", 1)
	b.plain(c)
}

// TestCostIgnoresPinsAndHead: a checkpoint costs only the changed page, whatever fetchers pin, however long the head
// is, and after an abandoned checkpoint.
func TestCostIgnoresPinsAndHead(t *testing.T) {
	t.Parallel()
	b := newBook(t, 8)
	b.next()
	var pins []uint64
	for round := range 12 {
		if pins = append(pins, b.ordinal); round%4 == 3 {
			pins = nil
			b.begin(1).Abort()
		}
		b.head = make([]byte, 4+round%2*merkle.Size)
		b.change(round % 8)
		b.next(pins...)
		if b.cost("in any round", 1+round%2); b.loads > 2 {
			t.Errorf("round %d loaded %d pages", round, b.loads)
		}
	}
	if files := blockFiles(b.store); files != 1+8+1 { // both blocks of the head are equal
		t.Errorf("%d blocks are left", files)
	}
}

// TestSketchSurvivesKeep: an epoch's last checkpoint shares the sketch's blocks, although a prune precedes it.
func TestSketchSurvivesKeep(t *testing.T) {
	t.Parallel()
	b := newBook(t, 8)
	b.next()
	for i := range 6 {
		b.change(i)
	}
	w := b.begin(8)
	laid, err := w.Lay()
	w.Abort()
	if b.check(errors.Join(err, b.store.Keep(1))); laid.Differed != 6*merkle.Size {
		t.Errorf("the sketch wrote %d bytes", laid.Differed)
	}
	b.change(0)
	c := b.next()
	b.cost("after a sketch", 1)
	if b.plain(c); blockFiles(b.store) != len(c.leaves) {
		t.Errorf("%d blocks are left", blockFiles(b.store))
	}
}

// TestPagesThatMove: when the head takes another block, or the state another length, checkpoints are still what they
// should be.
func TestPagesThatMove(t *testing.T) {
	t.Parallel()
	b := newBook(t, 8)
	for _, head := range []int{4, 4, 4, merkle.Size + 1, merkle.Size + 1, merkle.Size + 1, 4} {
		b.head = make([]byte, head)
		b.plain(b.next())
	}
	b.next()
	b.next()
	b.cost("without a change", 0)
	pages, numbers := b.pages, b.numbers
	for _, count := range []int{5, 8, 8, 6, 4, 8} {
		b.pages, b.numbers = pages[:count], numbers[:count]
		b.plain(b.next())
	}
}

// TestPageThatHasChanged: a page that is rechecked is hashed, so that no file has a block under the leaf of another.
func TestPageThatHasChanged(t *testing.T) {
	t.Parallel()
	b := newBook(t, 4)
	b.next()
	b.numbers[1], b.numbers[2] = 100, 101
	for !newRecheck(b.ordinal+1, 0).due(2) {
		b.ordinal++
	}
	b.pages[2] = new(app.Page)
	b.plain(b.next())
	if len(b.notes) != 1 || !strings.Contains(b.notes[0], "in block 2, has changed") {
		t.Errorf("people are told %q", b.notes)
	}
}

// TestWhereNoPageBegins: in the head, within a block, at a short last block and with blocks of another size, pages are
// bytes like others.
func TestWhereNoPageBegins(t *testing.T) {
	t.Parallel()
	_, page := content(1, 0, app.PageBytes)
	load := func() ([]byte, error) { return page, nil }
	for name, size := range map[string]int{"usual": merkle.Size, "small": testBlock} {
		s := openOn(t, NewMemory(1<<30), Options{BlockSize: size})
		w, err := s.Begin(1)
		if err != nil {
			t.Fatal(err)
		}
		var p app.Page
		err = errors.Join(p.Write(w, load), w.EndHead(), p.Write(w, load))
		_, more := w.Write([]byte{1})
		m, last := merkle.Manifest{}, p.Write(w, load)
		if err = errors.Join(err, more, last); err == nil {
			m, err = w.Commit()
		}
		if err != nil {
			t.Fatal(err)
		}
		c := s.Find(m.Digest())
		if err := same(c, page, slices.Concat(page, []byte{1}, page)); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		from := c.Application()
		for _, at := range []struct {
			after int64
			page  bool
		}{{0, true}, {1, false}, {app.PageBytes - 1, true}, {app.PageBytes, false}, {1, false}} {
			_, err := io.CopyN(io.Discard, from, at.after)
			if got := from.NextPage() != nil; err != nil || got != (at.page && size == merkle.Size) {
				t.Errorf("%s, %+v: %v, %v", name, at, got, err)
			} else if !got && from.SkipPage() == nil {
				t.Errorf("%s, %+v: what is no page is skipped", name, at)
			}
		}
	}
}

// TestStoredDigests: app.PageDigest is the leaf, so a new process skips the pages whose digests it has stored.
func TestStoredDigests(t *testing.T) {
	t.Parallel()
	b := newBook(t, 6)
	for range 3 {
		w := b.begin(0)
		for i := range b.pages {
			digest := app.PageDigest((*[app.PageBytes]byte)(b.page(i)))
			if digest != merkle.Leaf(b.page(i)) {
				t.Fatalf("the digest of page %d is not its leaf", i)
			}
			b.check(app.WritePage(w, digest, func() ([]byte, error) { b.loads++; return b.page(i), nil }))
		}
		_, err := w.Commit()
		b.check(errors.Join(err, b.store.Keep(b.ordinal)))
		b.store.Close()
		b.open()
	}
	if b.loads != 0 || len(b.notes) != 0 {
		t.Errorf("%d unchanged pages were loaded; notes: %q", b.loads, b.notes)
	}
}
