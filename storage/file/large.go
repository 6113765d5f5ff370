package file

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"slices"

	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/storage"
)

// A commit has no size limit, so a segment has none either. Damage or a wrong copy can also make the file huge. Of a
// large file, only the intact records are kept in memory, and the rest is streamed.

// longestRecord is the size of the longest encoded record.
const longestRecord = recordSize + storage.MaxRecord

// remainder describes the end of a segment file that was not kept in memory.
type remainder struct {
	bytes int64
	data  bool // it has other bytes than zeros
	proof bool // it shows that the first missing record had been committed: see proves
}

// readSegment returns a segment up to at least one page after its last intact record. It describes what it omits in
// rest, unless that is nil.
func (l *Log) readSegment(path string, first uint64, into []byte, rest *remainder) ([]byte, error) {
	b, unread := l.disk.Read(path, into)
	if !vfs.IsTooLarge(unread) {
		return b, unread
	}
	f, err := vfs.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, unread
	}
	return streamSegment(f, info.Size(), first, rest)
}

func streamSegment(f io.ReaderAt, size int64, first uint64, rest *remainder) ([]byte, error) {
	b := make([]byte, min(size, PageBytes))
	if _, err := f.ReadAt(b, 0); err != nil {
		return nil, err
	}
	h, err := parseHead(b)
	if err != nil || h.format != Format && h.format != Salted {
		return b, nil // the caller refuses this header
	}
	length, next, err := skipIntact(io.NewSectionReader(f, int64(h.size()), size), first, h.salt)
	if err != nil {
		return nil, err
	}
	end := int64(h.size()) + length
	b = make([]byte, min(size, end+PageBytes))
	if _, err := f.ReadAt(b, 0); err != nil {
		return nil, err
	}
	if rest != nil {
		*rest, err = examineRest(io.NewSectionReader(f, end, size-end), next, h.salt)
		rest.bytes = size - int64(len(b))
	}
	return b, err
}

// skipIntact returns the length of the intact records at the beginning of a stream, and the number of the next record.
func skipIntact(from io.Reader, first uint64, salt uint32) (length int64, next uint64, err error) {
	in := bufio.NewReaderSize(from, 1<<20)
	var record []byte
	for next = first; ; next++ {
		var header []byte
		if header, err = in.Peek(recordSize); err != nil {
			break
		}
		size := recordSize + int(min(binary.LittleEndian.Uint32(header[4:]), storage.MaxRecord))
		record = slices.Grow(record[:0], size)[:size]
		if _, err = io.ReadFull(in, record); err != nil {
			break
		}
		if e, err := parseRecord(record, salt); err != nil || e.number != next {
			break
		}
		length += int64(size)
	}
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		err = nil
	}
	return length, next, err
}

// examineRest reads what follows the intact records, in windows that overlap by the longest record.
func examineRest(from *io.SectionReader, missing uint64, salt uint32) (rest remainder, err error) {
	window := make([]byte, min(from.Size(), 2*longestRecord))
	for at := int64(0); at < from.Size() && !rest.proof; at += longestRecord {
		b := window[:min(int64(len(window)), from.Size()-at)]
		if _, err := from.ReadAt(b, at); err != nil {
			return rest, err
		}
		if bytes.Count(b, []byte{0}) < len(b) {
			rest.data, rest.proof = true, proves(b, missing, salt)
		}
	}
	return rest, nil
}
