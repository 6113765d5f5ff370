package app

import (
	"fmt"
	"io"
	"slices"
	"sync"
)

// mostPaged is the largest size of Pages. It bounds the page table if a client chooses an offset.
const mostPaged = 64 << 30

// Pages is an in-memory state of up to 64 GiB that is read and written like a file. An application that embeds it, and
// keeps its whole state in it, is a [Snapshotter].
//
// The bytes are divided into copy-on-write pages (see [Page]). Snapshot copies no data, and a checkpoint hashes and
// writes only the pages that have changed. Pages that were never written take no memory, but count towards the size of
// a checkpoint, so validate offsets that clients choose. A snapshot consists of exactly the Size bytes of the state.
//
// The zero value is empty and ready to use. Pages must not be copied. It is safe for concurrent use.
type Pages struct {
	mu    sync.RWMutex
	table []*frame // covers size; bytes after size are zero
	size  int64
	zero  *frame // shared by all pages that were never written
}

// frame is a Page with its bytes.
type frame struct {
	page   Page
	data   *[PageBytes]byte
	frozen bool // a snapshot, a digest or another offset refers to the bytes, so a write must copy them
}

// Size returns the length of the state in bytes.
func (p *Pages) Size() int64 {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.size
}

// ReadAt implements io.ReaderAt. It returns io.EOF if the state ends before b is full.
func (p *Pages) ReadAt(b []byte, offset int64) (n int, err error) {
	if offset < 0 {
		return 0, fmt.Errorf("app: cannot read pages at the negative offset %d", offset)
	}
	p.mu.RLock()
	defer p.mu.RUnlock()
	if left := max(p.size-offset, 0); int64(len(b)) > left {
		b, err = b[:left], io.EOF
	}
	for n < len(b) {
		at := offset + int64(n)
		n += copy(b[n:], p.table[at/PageBytes].data[at%PageBytes:])
	}
	return n, err
}

// WriteAt implements io.WriterAt. A write after the end extends the state, with zeros in between. It fails, and writes
// nothing, only if the offset is negative or the state would exceed its limit.
func (p *Pages) WriteAt(b []byte, offset int64) (n int, err error) {
	if offset < 0 || offset > mostPaged-int64(len(b)) {
		return 0, fmt.Errorf("app: cannot write %d bytes at offset %d: pages hold at most %d GiB", len(b), offset,
			mostPaged>>30)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(b) > 0 {
		p.grow(offset + int64(len(b)))
	}
	for n < len(b) {
		at := offset + int64(n)
		n += copy(p.writable(at / PageBytes)[at%PageBytes:], b[n:])
	}
	return n, nil
}

// Truncate sets the size of the state. It discards the bytes after that size, or extends the state with zeros.
func (p *Pages) Truncate(size int64) error {
	if size < 0 || size > mostPaged {
		return fmt.Errorf("app: cannot resize pages to %d bytes: they hold at most %d GiB", size, mostPaged>>30)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if size >= p.size {
		p.grow(size)
		return nil
	}
	p.table, p.size = slices.Delete(p.table, int((size+PageBytes-1)/PageBytes), len(p.table)), size
	if size%PageBytes != 0 {
		clear(p.writable(size / PageBytes)[size%PageBytes:])
	}
	return nil
}

// grow extends the state to at least size bytes.
func (p *Pages) grow(size int64) {
	for int64(len(p.table))*PageBytes < size {
		p.table = append(p.table, p.zeros())
	}
	p.size = max(p.size, size)
}

func (p *Pages) zeros() *frame {
	if p.zero == nil {
		p.zero = &frame{data: new([PageBytes]byte), frozen: true}
	}
	return p.zero
}

// writable returns the bytes of page i, after copying them if they are frozen.
func (p *Pages) writable(i int64) *[PageBytes]byte {
	if old := p.table[i]; old.frozen {
		p.table[i] = &frame{data: (*[PageBytes]byte)(slices.Clone(old.data[:]))}
	}
	return p.table[i].data
}

// Snapshot implements the method of [Snapshotter]. It never fails.
func (p *Pages) Snapshot() (Snapshot, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range p.table {
		f.frozen = true
	}
	return &pagesSnapshot{slices.Clone(p.table), p.size}, nil
}

// Restore implements the method of [Snapshotter]. It does not read pages that are unchanged since they were last part
// of a checkpoint. After an error, the state is as before.
func (p *Pages) Restore(from io.Reader) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	var table []*frame
	for size := int64(0); size <= mostPaged; {
		f, n, err := p.readFrame(from, len(table))
		if err != nil {
			return err
		}
		if size += int64(n); n > 0 {
			table = append(table, f)
		}
		if n < PageBytes && size <= mostPaged {
			p.table, p.size = table, size
			return nil
		}
	}
	return fmt.Errorf("app: cannot restore the snapshot: pages hold at most %d GiB", mostPaged>>30)
}

// readFrame reads page i of a snapshot, and returns its length, which is less than PageBytes at the end.
func (p *Pages) readFrame(from io.Reader, i int) (f *frame, n int, err error) {
	var digest *[32]byte
	if r, ok := from.(pageReader); ok {
		if digest = r.NextPage(); digest != nil && i < len(p.table) {
			if has := p.table[i].page.digest.Load(); has != nil && *has == *digest {
				return p.table[i], PageBytes, r.SkipPage()
			}
		}
	}
	f = &frame{data: new([PageBytes]byte), frozen: true}
	for n < PageBytes && err == nil { // io.ReadFull would confuse a short page with the reader's io.ErrUnexpectedEOF
		var read int
		read, err = from.Read(f.data[n:])
		n += read
	}
	if err != nil && err != io.EOF {
		return nil, 0, err
	}
	if *f.data == *p.zeros().data {
		f = p.zero
	}
	if digest != nil {
		f.page.digest.Store(digest)
	}
	return f, n, nil
}

type pagesSnapshot struct {
	table []*frame
	size  int64
}

func (s *pagesSnapshot) WriteTo(to io.Writer) (n int64, err error) {
	for _, f := range s.table {
		if left := s.size - n; left < PageBytes {
			written, err := to.Write(f.data[:left])
			return n + int64(written), err
		}
		if err := f.page.Write(to, func() ([]byte, error) { return f.data[:], nil }); err != nil {
			return n, err
		}
		n += PageBytes
	}
	return n, nil
}

func (s *pagesSnapshot) Release() { s.table = nil }
