package delivery

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"sync"

	"github.com/primebft/prime/internal/sys/vfs"
)

// The file of results is a ring with one slot for each ordinal, so it needs no truncation. A missing or damaged slot
// only omits a comparison. docs/spec/recovery.md has the format.
const (
	resultSlots = 1 << 16
	slotBytes   = 32
	// markSlot precedes the ring. It has the ordinal of a difference that the application's state may contain.
	markSlot = 0
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// slot is the record of one ordinal's results. The zero value is an empty slot.
type slot struct {
	ordinal uint64
	time    int64 // with the epoch, it distinguishes ordinals that are executed again after a rollback
	epoch   uint32
	sum     uint32 // of the ordinal's results
	chain   uint32 // of all results since the first ordinal; 0 if the application has not executed them all
}

func (s slot) sameOrdinal(o slot) bool {
	return s.ordinal == o.ordinal && s.time == o.time && s.epoch == o.epoch
}

func (s slot) sameResults(o slot) bool {
	chained := s.chain != 0 && o.chain != 0
	return s.sum == o.sum && (!chained || s.chain == o.chain)
}

func (s slot) after(o slot) bool {
	return s.epoch > o.epoch || s.epoch == o.epoch && s.ordinal > o.ordinal
}

// slotOf returns the index of an ordinal's slot.
func slotOf(ordinal uint64) int { return 1 + int(ordinal%resultSlots) }

// resultLog is the file of results, and its copy in memory.
type resultLog struct {
	path string
	log  *slog.Logger

	mu   sync.Mutex // guards file
	file vfs.File   // nil until the first write

	content  []byte
	from, to int  // the part of content that is not written yet
	failing  bool // the last write has failed
}

// readResultLog reads the file, which may be absent. It writes nothing.
func readResultLog(path string, log *slog.Logger) (*resultLog, error) {
	l := &resultLog{path: path, log: log, content: make([]byte, (1+resultSlots)*slotBytes)}
	file, err := vfs.OpenWith(path, os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return l, nil
	}
	if err == nil {
		_, err = file.ReadAt(l.content, 0)
		_ = file.Close() // it was only read
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("cannot read the checksums of earlier results: %w; check the disk, or remove the file "+
			"if the application's program has not changed", err)
	}
	return l, nil
}

func (l *resultLog) get(index int) slot {
	b, order := l.content[index*slotBytes:][:slotBytes], binary.LittleEndian
	if crc32.Checksum(b[:28], castagnoli) != order.Uint32(b[28:]) {
		return slot{}
	}
	return slot{order.Uint64(b), int64(order.Uint64(b[8:])), order.Uint32(b[16:]), order.Uint32(b[20:]),
		order.Uint32(b[24:])}
}

// set changes a slot. The caller calls flush after the last one of a batch.
func (l *resultLog) set(index int, s slot) {
	at := index * slotBytes
	if at < l.to {
		l.flush()
	}
	b, order := l.content[at:][:slotBytes], binary.LittleEndian
	order.PutUint64(b, s.ordinal)
	order.PutUint64(b[8:], uint64(s.time))
	order.PutUint32(b[16:], s.epoch)
	order.PutUint32(b[20:], s.sum)
	order.PutUint32(b[24:], s.chain)
	order.PutUint32(b[28:], crc32.Checksum(b[:28], castagnoli))
	if l.from == l.to {
		l.from = at
	}
	l.to = at + slotBytes
}

// setMark durably records the ordinal of a difference, or 0 for none.
func (l *resultLog) setMark(ordinal uint64) {
	l.set(markSlot, slot{ordinal: ordinal})
	l.flush()
	if !l.failing {
		l.report(l.withFile(vfs.File.Sync))
	}
}

// erase empties all slots.
func (l *resultLog) erase() {
	clear(l.content)
	l.from, l.to = 0, 0
	l.close()
	err := vfs.Remove(l.path)
	if !errors.Is(err, fs.ErrNotExist) {
		l.report(err)
	}
}

// flush writes the changed slots without a sync, so they survive the end of the process, but not a power failure.
func (l *resultLog) flush() {
	if l.from < l.to {
		l.report(l.withFile(l.write))
	}
	l.from, l.to = 0, 0
}

func (l *resultLog) write(file vfs.File) error {
	_, err := file.WriteAt(l.content[l.from:l.to], int64(l.from))
	return err
}

// withFile calls use with the file, which it opens if necessary.
func (l *resultLog) withFile(use func(vfs.File) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file == nil {
		file, err := vfs.OpenWith(l.path, os.O_WRONLY|os.O_CREATE, 0o600)
		if err != nil {
			return err
		}
		l.file = file
	}
	return use(l.file)
}

func (l *resultLog) report(err error) {
	if err != nil && !l.failing {
		l.log.Warn("cannot record results, so the next start may not detect a changed application; check the disk",
			"error", err)
	}
	l.failing = err != nil
}

// close may be called by any goroutine. It does not wait for a write, whose goroutine closes the file when it ends.
func (l *resultLog) close() {
	locked := l.mu.TryLock()
	if !locked {
		return
	}
	defer l.mu.Unlock()
	if l.file != nil {
		_ = l.file.Close() // nothing depends on the last writes
		l.file = nil
	}
}
