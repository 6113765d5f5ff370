package app

import (
	"fmt"
	"io"
	"sync/atomic"
)

// PageBytes is the size of a Page.
const PageBytes = 256 << 10

// Page stands for PageBytes of a state that never change. It lets checkpoints and starts cost what has changed: the
// replica remembers in it what it has hashed, asks for the bytes only if its disk lacks them at that place, and reads
// only pages that the application lacks. That needs a page to begin at a multiple of PageBytes in the snapshot, and
// to stay there. Anywhere else, and with other writers and readers than a replica's, it is written and read as usual.
//
// The zero Page is ready. It must stand for the same bytes as long as it is used, and must not be copied. Several
// goroutines may use it.
type Page struct{ digest atomic.Pointer[[32]byte] }

// pageWriter is the writer of a replica. WritePage takes the next page, whose digest is known unless it is nil, and
// returns the digest. It returns nil, and has done nothing, if no page can begin here.
type pageWriter interface {
	WritePage(known *[32]byte, load func() ([]byte, error)) (digest *[32]byte, err error)
}

// pageReader is the reader of a replica. NextPage is the digest of the page that begins here, nil if none does.
// SkipPage passes over that page.
type pageReader interface {
	NextPage() (digest *[32]byte)
	SkipPage() error
}

// Write appends the page to a snapshot: to is what Snapshot.WriteTo was given, without a buffer before it. load returns
// the page's PageBytes, if they are needed.
func (p *Page) Write(to io.Writer, load func() ([]byte, error)) error {
	whole := func() ([]byte, error) {
		b, err := load()
		if err == nil && len(b) != PageBytes {
			err = fmt.Errorf("app: a page has %d bytes, and must have %d", len(b), PageBytes)
		}
		return b, err
	}
	if w, ok := to.(pageWriter); ok {
		digest, err := w.WritePage(p.digest.Load(), whole)
		if err != nil {
			return err
		}
		if digest != nil {
			p.digest.Store(digest)
			return nil
		}
	}
	b, err := whole()
	if err == nil {
		_, err = to.Write(b)
	}
	return err
}

// Read reads the page's PageBytes from a snapshot: from is what Restore was given, without a buffer behind it.
func (p *Page) Read(from io.Reader, into *[PageBytes]byte) error {
	if r, ok := from.(pageReader); ok {
		p.digest.Store(r.NextPage())
	}
	_, err := io.ReadFull(from, into[:])
	return err
}

// Skip is Read for an application that has the very bytes already, for example in a file of its own.
func (p *Page) Skip(from io.Reader) error {
	if r, ok := from.(pageReader); ok {
		if digest := r.NextPage(); digest != nil {
			p.digest.Store(digest)
			return r.SkipPage()
		}
	}
	_, err := io.CopyN(io.Discard, from, PageBytes)
	return err
}
