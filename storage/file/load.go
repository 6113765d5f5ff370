package file

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/primebft/prime/storage"
)

// load finds the segments, checks every record, and cuts off what a loss of power left at the end. It returns the
// content of the last segment, or nothing if another one had begun after it, so that all of it was durable.
func (l *Log) load() (end []byte, err error) {
	names, err := l.disk.List(l.dir)
	if err != nil {
		return nil, fmt.Errorf("log: %w", err)
	}
	var found []segment
	for _, name := range names {
		if name == spareName { // it has nothing that counts
			if err := l.disk.Remove(l.sparePath()); err != nil {
				return nil, fmt.Errorf("log: %w", err)
			}
			continue
		}
		if first, ok := segmentOf(name); ok {
			found = append(found, segment{path: filepath.Join(l.dir, name), first: first})
		} else if resemblesSegment(name) {
			return nil, fmt.Errorf("log: unexpected file %s: if it is a renamed or compressed segment, restore it; "+
				"otherwise move it out of the directory", filepath.Join(l.dir, name))
		}
	}
	for i := range found {
		if i == 0 {
			l.next = found[i].first
		}
		if err := l.loadSegment(&found[i], i+1 == len(found)); err != nil {
			return nil, err
		}
		end = nil
		if found[i].bytes > 0 {
			l.segments = append(l.segments, found[i])
			l.bytes += found[i].bytes
			end = l.loading[:found[i].bytes]
		}
	}
	l.loading = nil
	return end, l.whole()
}

// segmentOf tells with which record the segment of this name begins. ok is false for other names.
func segmentOf(name string) (first uint64, ok bool) {
	stem, ok := strings.CutSuffix(name, ".log")
	first, err := strconv.ParseUint(stem, 10, 64)
	return first, ok && err == nil && len(stem) == 20 && first > 0
}

// resemblesSegment reports whether a name begins with a segment's number. Such a file may hold committed records, for
// example after logrotate has renamed it. All other foreign files are ignored.
func resemblesSegment(name string) bool {
	return len(name)-len(strings.TrimLeft(name, "0123456789")) >= 20
}

// whole refuses a log that ends before its mark.
func (l *Log) whole() error {
	if l.next > l.known {
		return nil
	}
	return fmt.Errorf("%w: %s ends before record %d, but records up to %d had been committed: its end is missing; %s",
		storage.ErrDamaged, l.dir, l.next, l.known, copyAgain)
}

// without removes a last segment that has no records: its name may not be durable, and the next one is begun anew.
func (l *Log) without(s *segment) error {
	if err := l.disk.Remove(s.path); err != nil {
		return fmt.Errorf("log: %w", err)
	}
	return l.disk.SyncDir(l.dir)
}

// loadSegment checks one segment. One that was just being begun when the replica stopped has no bytes afterwards.
func (l *Log) loadSegment(s *segment, last bool) error {
	if s.first != l.next {
		return damaged(s.path, l.next, fmt.Sprintf("the segment that should begin with it begins with record %d", s.first))
	}
	var rest remainder
	b, err := l.readSegment(s.path, s.first, l.loading, &rest)
	if err != nil {
		return fmt.Errorf("log: %w", err)
	}
	l.loading = b
	h, err := parseHead(b)
	switch {
	case err != nil && last && len(b) <= headerSize+saltSize:
		// Nothing is written to a segment before its header is durable.
		if err := l.whole(); err != nil {
			return err
		}
		l.opts.Note(Cut{Path: s.path, Bytes: int64(len(b)), Number: l.next})
		return l.without(s)
	case err != nil || h.first != s.first && (h.format == Format || h.format == Salted):
		return damaged(s.path, s.first, "invalid segment header")
	case h.format != Format && h.format != Salted:
		return fmt.Errorf("%w: %s has format %d and this program reads formats %d and %d; start the replica with the "+
			"version of Prime that wrote it", storage.ErrVersion, s.path, h.format, Format, Salted)
	case h.owner != l.opts.Owner:
		return fmt.Errorf("%w: %s was written by %x and this is %x; every replica of every cluster needs its own data "+
			"directory", storage.ErrForeign, s.path, h.owner[:8], l.opts.Owner[:8])
	}
	s.head = *h
	at := l.through(b, h)
	s.bytes = int64(at)
	torn := rest.data || len(bytes.TrimLeft(b[at:], "\x00")) > 0
	switch {
	case !torn && last && at == h.size() && l.next > l.known:
		s.bytes = 0
		return l.without(s)
	case !torn:
		return nil
	case !last:
		return damaged(s.path, l.next, fmt.Sprintf("it is unreadable at byte %d, and later segments exist", at))
	case rest.proof || proves(b[at:], l.next, h.salt):
		return damaged(s.path, l.next,
			fmt.Sprintf("it is unreadable at byte %d, and later records show that it had been committed", at))
	}
	if err := l.whole(); err != nil {
		return err
	}
	if h.format == Format || !ended(b, at) {
		l.opts.Note(Cut{Path: s.path, Offset: int64(at), Bytes: int64(len(b)-at) + rest.bytes, Number: l.next})
	}
	if at == h.size() {
		s.bytes = 0
		return l.without(s)
	}
	if err := l.disk.Cut(s.path, int64(at)); err != nil {
		return fmt.Errorf("log: cannot truncate the torn end of %s: %w", s.path, err)
	}
	return nil
}

// through counts the records of a segment, and returns where they end.
func (l *Log) through(b []byte, h *head) (at int) {
	for at = h.size(); at < len(b); l.next++ {
		e, err := parseRecord(b[at:], h.salt)
		if err != nil || e.number != l.next {
			break
		}
		at += e.size
	}
	return at
}

// ended reports whether the last commit before a place was written whole: zeros follow it in its page. What is in the
// pages behind may be older than the segment.
func ended(b []byte, at int) bool {
	rest := min(len(b), (at+PageBytes-1)/PageBytes*PageBytes)
	return len(bytes.TrimLeft(b[at:rest], "\x00")) == 0
}

func damaged(path string, number uint64, why string) error {
	return fmt.Errorf("%w: %s: committed record %d is missing or corrupt: %s; %s", storage.ErrDamaged, path, number,
		why, copyAgain)
}
