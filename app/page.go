package app

import (
	"crypto/sha256"
	"fmt"
	"io"
	"sync/atomic"
)

// PageBytes is the size of a Page.
const PageBytes = 256 << 10

// Page represents PageBytes of immutable state. With pages, the cost of checkpoints and restarts depends only on the
// changed state: the replica caches the digest in the Page, loads the bytes only if none of its checkpoints has them,
// and reads only the pages that the application lacks. [Pages] manages them for a state in memory.
//
// This requires the page's offset in the snapshot to be a multiple of PageBytes; it may move between such offsets. At
// others, or with a writer or reader that is not the replica's, the page is written and read in full.
//
// Put growing data last, and create a new Page when you modify its bytes. Verify your own files: Prime does not read
// unchanged pages, so it does not notice corruption in them. Pages do not change the snapshot's digest, so replicas
// with and without pages can share a cluster.
//
// The zero value is ready to use. A Page must always represent the same bytes, and must not be copied. It is safe for
// concurrent use.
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

// Write appends the page to a snapshot. to must be the writer that Snapshot.WriteTo received, without a buffer. If the
// page's bytes are needed, Write calls load, which must return exactly PageBytes.
func (p *Page) Write(to io.Writer, load func() ([]byte, error)) error {
	digest, err := writePage(to, p.digest.Load(), load)
	if digest != nil {
		p.digest.Store(digest)
	}
	return err
}

// PageDigest returns the digest by which replicas identify a page: SHA-256 of a zero byte and the page. It never
// changes between releases.
func PageDigest(page *[PageBytes]byte) (digest [32]byte) {
	h := sha256.New()
	h.Write([]byte{0})
	h.Write(page[:])
	h.Sum(digest[:0])
	return digest
}

// WritePage is [Page.Write] for an application that stores the [PageDigest] of each page, and so need not keep a Page
// in memory or load its pages after a restart. load may return the same buffer for every page.
//
// Store the digest in the same transaction as the page. With a stale digest, the checkpoint gets the page's earlier
// bytes; package apptest detects that. In Restore, read each page with the Read or Skip method of a new Page.
func WritePage(to io.Writer, digest [32]byte, load func() ([]byte, error)) error {
	_, err := writePage(to, &digest, load)
	return err
}

// writePage appends a page, whose digest is known unless it is nil. It returns the digest if the writer provides it.
func writePage(to io.Writer, known *[32]byte, load func() ([]byte, error)) (*[32]byte, error) {
	whole := func() ([]byte, error) {
		b, err := load()
		if err == nil && len(b) != PageBytes {
			err = fmt.Errorf("app: a page has %d bytes, and must have %d", len(b), PageBytes)
		}
		return b, err
	}
	if w, ok := to.(pageWriter); ok {
		digest, err := w.WritePage(known, whole)
		if err != nil {
			return nil, err
		}
		if digest != nil {
			return digest, nil
		}
	}
	b, err := whole()
	if err == nil {
		_, err = to.Write(b)
	}
	return nil, err
}

// Read reads the page from a snapshot. from must be the reader that Restore received, without a buffer.
func (p *Page) Read(from io.Reader, into *[PageBytes]byte) error {
	if r, ok := from.(pageReader); ok {
		p.digest.Store(r.NextPage())
	}
	_, err := io.ReadFull(from, into[:])
	return err
}

// Skip replaces Read if the application already has the page's bytes, for example in its own files.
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
