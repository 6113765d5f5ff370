package segments

import (
	"bytes"
	"fmt"
	"io"
	"runtime"
	"slices"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
)

// Layout of a snapshot, numbers little-endian: magic, and the number of segments (u32). If there are any, for each of
// them in the order of their slots its slot (u32), its pages (u32) and its name, and zeros up to a whole page; then the
// pages of all slots, empty ones as zeros. The rest is in package codec's encoding: the dead bits of each segment, the
// tail, and what the store has besides revisions.
const (
	magic        = "prime-etcd snapshot 1\n"
	listingBytes = 8 + len(name{})
)

var (
	zeros    [app.PageBytes]byte
	zeroPage app.Page
)

// Write writes a snapshot of the state and of what the store has besides, and makes the segments' files durable.
func (s *State) Write(to io.Writer, besides []byte, files *Files) (written int64, err error) {
	defer runtime.KeepAlive(s)
	all := s.bySlot()
	head := little.AppendUint32([]byte(magic), uint32(len(all)))
	for _, p := range all {
		head = little.AppendUint32(little.AppendUint32(head, uint32(p.slot)), uint32(len(p.pages)))
		head = append(head, p.name[:]...)
	}
	head = append(head, zeros[:headBytes(len(all))-len(head)]...)
	if _, err := to.Write(head); err != nil {
		return 0, err
	}
	var rest codec.Writer
	slot := 0
	for _, p := range all {
		for ; slot < p.slot && err == nil; slot++ {
			err = zeroPage.Write(to, func() ([]byte, error) { return zeros[:], nil })
		}
		for i := 0; i < len(p.pages) && err == nil; i, slot = i+1, slot+1 {
			err = p.pages[i].Write(to, func() ([]byte, error) {
				return p.data[i*app.PageBytes:][:app.PageBytes], p.check()
			})
		}
		if err != nil {
			return 0, err
		}
		files.sync(p.name)
		rest.Bytes(p.dead)
	}
	rest.Count(len(s.tail))
	for i := range s.tail {
		s.tail[i].Encode(&rest)
	}
	rest.Bytes(besides)
	n, err := to.Write(rest)
	return int64(len(head) + slot*app.PageBytes + n), err
}

// headBytes is where the first slot begins.
func headBytes(segments int) int {
	size := len(magic) + 4 + segments*listingBytes
	if segments == 0 {
		return size
	}
	return (size + app.PageBytes - 1) / app.PageBytes * app.PageBytes
}

// Read reads a snapshot, which f+1 replicas have vouched for. It skips the segments that the state or the files have.
func (s *State) Read(from io.Reader, files *Files) (next *State, besides []byte, err error) {
	next = &State{}
	if next.sealed, err = s.readSegments(from, files); err != nil {
		return nil, nil, err
	}
	rest, err := io.ReadAll(from)
	if err != nil {
		return nil, nil, err
	}
	r := codec.NewReader(rest)
	for i := range next.sealed {
		p := &next.sealed[i]
		if dead := r.Bytes(); len(dead) == (p.count()+7)/8 {
			p.dead = bytes.Clone(dead)
		} else if len(dead) > 0 {
			r.Fail()
		}
		p.measure()
		next.sealedBytes += p.live
	}
	slices.SortFunc(next.sealed, func(a, b placed) int { return compare(a.revision(0), b.revision(0)) })
	for range r.Count() {
		e := DecodeEntry(r).Owned()
		next.tail, next.tailBytes = append(next.tail, e), next.tailBytes+e.Size()
	}
	besides = r.Bytes()
	return next, besides, r.End()
}

func (s *State) readSegments(from io.Reader, files *Files) (all []placed, err error) {
	listing, err := readListing(from)
	if err != nil {
		return nil, err
	}
	have := make(map[name]*segment, len(s.sealed))
	for _, p := range s.sealed {
		have[p.name] = p.segment
	}
	slot := 0
	for l := range slices.Chunk(listing, listingBytes) {
		p, pages, id := placed{slot: int(little.Uint32(l))}, int(little.Uint32(l[4:])), name(l[8:])
		if p.slot < slot || pages < 1 || pages > mostPages {
			return nil, codec.ErrMalformed
		}
		for ; slot < p.slot && err == nil; slot++ {
			err = new(app.Page).Skip(from)
		}
		if p.segment = have[id]; p.segment == nil {
			p.segment = files.find(id, pages)
		}
		switch {
		case err != nil:
		case p.segment == nil:
			p.segment, err = readSegment(from, id, pages, files)
		default:
			for i := 0; i < pages && err == nil; i++ {
				err = p.pages[i].Skip(from)
			}
		}
		if err != nil {
			return nil, err
		}
		all, slot = append(all, p), slot+pages
	}
	return all, nil
}

// mostPages is more than the largest entry takes.
const mostPages = 64

func readListing(from io.Reader) ([]byte, error) {
	first := make([]byte, headBytes(0))
	if _, err := io.ReadFull(from, first); err != nil || !bytes.HasPrefix(first, []byte(magic)) {
		return nil, fmt.Errorf("it begins with %q, so it is not of this version of prime-etcd", first)
	}
	count := int(little.Uint32(first[len(magic):]))
	want := headBytes(count) - len(first)
	listing, err := io.ReadAll(io.LimitReader(from, int64(want)))
	if err == nil && len(listing) < want {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return nil, err
	}
	return listing[:count*listingBytes], nil
}

func readSegment(from io.Reader, id name, count int, files *Files) (*segment, error) {
	read := newSegment(count)
	defer runtime.KeepAlive(read)
	read.name = id
	for i := range read.pages {
		if err := read.pages[i].Read(from, (*[app.PageBytes]byte)(read.data[i*app.PageBytes:])); err != nil {
			return nil, err
		}
	}
	if !read.named() {
		return nil, codec.ErrMalformed
	}
	return files.adopt(read), nil
}
