package file

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/storage"
)

// Remains opens what is left of a log that Open refuses as damaged: all records from the first one up to the first that
// is missing or corrupt. An I/O error is returned. It changes nothing on the disk, and Commit fails.
func Remains(dir string, o Options) (*Log, error) {
	if o.Disk == nil {
		o.Disk = System{}
	}
	l := &Log{dir: dir, opts: o, disk: o.Disk, next: 1, retiring: make(chan struct{}, 1)}
	names, err := l.disk.List(dir)
	if err != nil {
		return nil, fmt.Errorf("log: %w", err)
	}
	slices.Sort(names)
	for _, name := range names {
		first, ok := segmentOf(name)
		if !ok {
			continue
		}
		if len(l.segments) == 0 {
			l.next = first
		}
		if first != l.next {
			break
		}
		s := segment{path: filepath.Join(dir, name), first: first}
		var rest remainder
		b, err := l.readSegment(s.path, first, nil, &rest)
		if err != nil {
			return nil, fmt.Errorf("log: %w", err)
		}
		if !l.remains(s, b) || rest.data {
			break
		}
	}
	if len(l.segments) == 0 {
		return nil, fmt.Errorf("%w: nothing in %s can be read", storage.ErrDamaged, dir)
	}
	return l, nil
}

// remains adds what is left of a segment, and reports whether the next one may follow it.
func (l *Log) remains(s segment, b []byte) bool {
	h, err := parseHead(b)
	if err != nil || h.format != Format && h.format != Salted || h.owner != l.opts.Owner {
		return false
	}
	s.head = *h
	at := l.through(b, h)
	if l.next == s.first {
		return false
	}
	s.bytes = int64(at)
	l.segments, l.bytes = append(l.segments, s), l.bytes+s.bytes
	return len(bytes.TrimLeft(b[at:], "\x00")) == 0
}
