package file

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"

	"github.com/primebft/prime/storage"
)

// Layout of a mark, numbers little-endian: notes of magic, number of the last record that was durable (u64) and CRC-32C
// (u32). Each has a page of the disk to itself, because a loss of power may spoil all of a page that is being written.
// Two are written in turn, and one may be lost with the other. The third is never written again once the file has its
// name, so it is always there. Release 2 has no third note, and reads the other two.
const (
	markMagic = "primemrk"
	markPage  = 4096
	markPages = 3
	markSize  = len(markMagic) + 8 + 4
	markNew   = ".new" // ending of the name of a mark that is being made
)

// mark says, outside of the log's folder, up to where the log was durable. It is written after every commit and not
// synced: if it is behind, after a loss of power, it is still true.
type mark struct {
	file File
	turn int64
	note [markSize]byte
}

// appendNote appends a note.
func appendNote(b []byte, durable uint64) []byte {
	at := len(b)
	b = append(b, markMagic...)
	b = binary.LittleEndian.AppendUint64(b, durable)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b[at:], castagnoli))
}

// parseNote reads a note; it is false if there is none.
func parseNote(b []byte, at int) (durable uint64, ok bool) {
	if len(b) < at+markSize {
		return 0, false
	}
	note := b[at : at+markSize]
	return binary.LittleEndian.Uint64(note[len(markMagic):]), string(note[:len(markMagic)]) == markMagic &&
		crc32.Checksum(note[:markSize-4], castagnoli) == binary.LittleEndian.Uint32(note[markSize-4:])
}

// readMark returns the last record that is known to have been durable; 0 if nothing is known.
func readMark(disk Disk, path string) (durable uint64, err error) {
	b, err := disk.Read(path, nil)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("log: %w", err)
	}
	whole := false
	for page := range markPages {
		if says, ok := parseNote(b, page*markPage); ok {
			durable, whole = max(durable, says), true
		}
	}
	if !whole {
		return 0, fmt.Errorf("%w: %s, which records the length of the log, is corrupt; %s", storage.ErrDamaged,
			path, copyAgain)
	}
	return durable, nil
}

// copyAgain is what to do about a log that is not whole.
const copyAgain = "the cause may be an incomplete copy or a failing disk. If the data directory was copied from an " +
	"intact one, and no replica has run there since, copy it again. Otherwise the record of what this replica signed " +
	"is lost, and it must not start from this directory or from an older copy: keep the directory for diagnosis, and " +
	"replace the replica"

// openMark begins a mark that says that the log is durable up to a record. It is a new file, which takes the place of
// the old one only once it is durable. To write to the old one is not safe: a process that was killed may have left its
// notes in the system's memory only, and a loss of power while they are synced could spoil them all.
func openMark(disk Disk, path string, durable uint64) (*mark, error) {
	f, err := newMark(disk, path+markNew, durable)
	if err != nil {
		old, none := disk.Open(path) // the disk may be full, and what the old one says is still true
		if none != nil {
			return nil, err
		}
		return &mark{file: old}, nil
	}
	if err = disk.Rename(path+markNew, path); err == nil {
		err = disk.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &mark{file: f}, nil
}

// newMark makes the file of a mark, durably.
func newMark(disk Disk, path string, durable uint64) (File, error) {
	if err := disk.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) { // of a start that did not end
		return nil, err
	}
	f, err := disk.Create(path)
	if err != nil {
		return nil, err
	}
	b := make([]byte, markPages*markPage)
	for page := range markPages {
		appendNote(b[:page*markPage], durable)
	}
	if _, err = f.WriteAt(b, 0); err == nil {
		err = f.Sync()
	}
	if err != nil { // what there is of it takes room from others
		return nil, errors.Join(err, f.Close(), disk.Remove(path))
	}
	return f, nil
}

// write notes up to where the log is durable. If that fails, what was noted before is still true.
func (m *mark) write(durable uint64) {
	if m == nil {
		return
	}
	_, _ = m.file.WriteAt(appendNote(m.note[:0], durable), m.turn*markPage)
	m.turn = 1 - m.turn
}

// close makes the mark durable.
func (m *mark) close() error {
	if m == nil {
		return nil
	}
	return errors.Join(m.file.Sync(), m.file.Close())
}
