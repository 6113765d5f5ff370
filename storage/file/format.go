package file

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"

	"github.com/primebft/prime/storage"
)

// The versions of the files that this package writes and reads.
const (
	Format = 2 // without a salt, as release 1 writes them
	Salted = 3
)

// spareName is the name of a segment that has been made ready and is not in use.
const spareName = "spare"

// Layout of a segment, numbers little-endian: a header of magic, format (u32), owner (32 bytes), number of the first
// record (u64), salt (u32) and CRC (u32) of all that; then records: CRC (u32) of what follows, length of the data
// (u32), kind (u8), number (u64), the number up to which all records were durable when this one was written (u64),
// data; then zeros to the end of the page, and perhaps what was there before: zeros, or records of another segment.
// CRCs are CRC-32C, and those of records begin with the salt. Who does not know that cannot write data that looks like
// a record. Format 2 has no salt, and nothing but zeros at the end.
const (
	magic      = "primelog"
	headerSize = len(magic) + 4 + 32 + 8 + 4 // without a salt
	saltSize   = 4
	recordSize = 4 + 4 + 1 + 8 + 8 // without data
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// head is the beginning of a segment.
type head struct {
	format uint32
	owner  [32]byte
	first  uint64
	salt   uint32
}

// size is how many bytes a header with this salt has.
func (h *head) size() int {
	if h.format == Format {
		return headerSize
	}
	return headerSize + saltSize
}

// newHead is that of a new segment; salt 0 makes one of release 1.
func newHead(owner [32]byte, first uint64, salt uint32) *head {
	h := &head{format: Salted, owner: owner, first: first, salt: salt}
	if salt == 0 {
		h.format = Format
	}
	return h
}

func (h *head) encode() []byte {
	b := append(make([]byte, 0, headerSize+saltSize), magic...)
	b = binary.LittleEndian.AppendUint32(b, h.format)
	b = append(b, h.owner[:]...)
	b = binary.LittleEndian.AppendUint64(b, h.first)
	if h.format != Format {
		b = binary.LittleEndian.AppendUint32(b, h.salt)
	}
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// errTorn says that bytes are not what they should be, for whatever reason.
var errTorn = errors.New("torn or corrupt data")

// parseHead reads the beginning of a segment. Of a header in an unknown format it returns only the format number.
func parseHead(b []byte) (*head, error) {
	if len(b) < len(magic)+4 || string(b[:len(magic)]) != magic {
		return nil, errTorn
	}
	h := &head{format: binary.LittleEndian.Uint32(b[len(magic):])}
	if h.format != Format && h.format != Salted && h.format != 0 {
		if writtenAs(b, Format) || writtenAs(b, Salted) {
			return nil, errTorn
		}
		return h, nil
	}
	if !writtenAs(b, h.format) {
		return nil, errTorn
	}
	copy(h.owner[:], b[len(magic)+4:])
	h.first = binary.LittleEndian.Uint64(b[len(magic)+36:])
	if h.format != Format {
		h.salt = binary.LittleEndian.Uint32(b[len(magic)+44:])
	}
	return h, nil
}

// writtenAs reports whether the checksum of a header is valid with the given format number in place of the stored one.
func writtenAs(b []byte, format uint32) bool {
	n := (&head{format: format}).size() - 4
	if len(b) < n+4 {
		return false
	}
	covered := slices.Clone(b[:n])
	binary.LittleEndian.PutUint32(covered[len(magic):], format)
	return crc32.Checksum(covered, castagnoli) == binary.LittleEndian.Uint32(b[n:])
}

// appendRecord appends a record's encoding.
func appendRecord(b []byte, r storage.Record, number, durable uint64, salt uint32) []byte {
	at := len(b)
	b = append(b, 0, 0, 0, 0)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(r.Data)))
	b = append(b, r.Kind)
	b = binary.LittleEndian.AppendUint64(b, number)
	b = binary.LittleEndian.AppendUint64(b, durable)
	b = append(b, r.Data...)
	binary.LittleEndian.PutUint32(b[at:], crc32.Update(salt, castagnoli, b[at+4:]))
	return b
}

// entry is a record as it is found in a segment.
type entry struct {
	storage.Record
	number, durable uint64
	size            int // of its encoding
}

// parseRecord reads the record at the beginning of b. Any bytes give one or errTorn; the data is part of b.
func parseRecord(b []byte, salt uint32) (e entry, err error) {
	if len(b) < recordSize {
		return e, errTorn
	}
	length := binary.LittleEndian.Uint32(b[4:])
	if length > storage.MaxRecord || int(length) > len(b)-recordSize {
		return e, errTorn
	}
	e.number, e.durable = binary.LittleEndian.Uint64(b[9:]), binary.LittleEndian.Uint64(b[17:])
	if e.number == 0 || e.durable >= e.number {
		return e, errTorn
	}
	e.size = recordSize + int(length)
	if crc32.Update(salt, castagnoli, b[4:e.size]) != binary.LittleEndian.Uint32(b) {
		return e, errTorn
	}
	e.Kind, e.Data = b[8], b[recordSize:e.size:e.size]
	return e, nil
}

// proves finds a record in b, at any place, that says that record number had been durable before it was written. It is how a
// damaged log is told from one whose last commit was under way: nothing can follow a commit that did not end.
//
// Clients have a say in what it finds, and could write what looks like the beginnings of a million long records. So it
// checks a few times as many bytes as there are, and no more.
func proves(b []byte, number uint64, salt uint32) bool {
	for left := 16 * len(b); len(b) >= recordSize && left > 0; b = b[1:] {
		if binary.LittleEndian.Uint64(b[17:]) < number || binary.LittleEndian.Uint64(b[9:])-number > 1<<40 {
			continue
		}
		if _, err := parseRecord(b, salt); err == nil {
			return true
		}
		if length := int(binary.LittleEndian.Uint32(b[4:])); length < len(b) {
			left -= length
		}
	}
	return false
}
