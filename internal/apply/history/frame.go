package history

import (
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"

	"github.com/primebft/prime/app"
)

// A File is a sequence of frames: the length of the body, a checksum of that length, a checksum of the body (u32 each,
// little-endian), and the body. The checksums are CRC-32C, seeded with the owner.
//
// The first body is fileMagic, the base ordinal and the size of the records up to it (u64 each). Each other body has
// whole ordinals, as items that begin with a uvarint. 0: a canonical record follows. Otherwise the item is a no-op at
// the next ordinal, and the number is 1 plus the time since the previous record.
const (
	fileMagic   = "prime-records-1\x00"
	frameHeader = 12
	// noOpSize is what a no-op counts towards the size of a history, in any format.
	noOpSize = 8
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func isNoOp(r *app.Record) bool {
	return r.Index == 1 && r.Total == 1 && r.Origin == 0 && r.Client == [32]byte{} && r.Seq == 0 && len(r.Payload) == 0
}

func sizeOf(r *app.Record) int64 {
	if isNoOp(r) {
		return noOpSize
	}
	return recordSize + int64(len(r.Payload))
}

// appendItem appends a record. previous is the one before it in the frame, or zero.
func appendItem(b []byte, r, previous *app.Record) []byte {
	if isNoOp(r) && previous.Ordinal != 0 && r.Epoch == previous.Epoch && r.Time >= previous.Time {
		return binary.AppendUvarint(b, uint64(r.Time-previous.Time)+1)
	}
	return r.AppendCanonical(append(b, 0))
}

// parseItems calls each for the records of a body.
func parseItems(b []byte, each func(*app.Record)) error {
	for r := new(app.Record); len(b) > 0; each(r) {
		tag, n := binary.Uvarint(b)
		if n > 0 && tag > 0 && r.Ordinal != 0 {
			*r, b = app.Record{Epoch: r.Epoch, Ordinal: r.Ordinal + 1, Index: 1, Total: 1, Time: r.Time + int64(tag-1)}, b[n:]
			continue
		}
		if n != 1 || tag != 0 || len(b) <= recordSize {
			return ErrDamaged
		}
		*r = parse(b[1:])
		size := int64(binary.LittleEndian.Uint32(b[1+recordSize-4:]))
		if b = b[1+recordSize:]; size > int64(len(b)) {
			return ErrDamaged
		}
		r.Payload, b = b[:size], b[size:]
	}
	return nil
}

// sealFrame fills in the header, for which b has room before the body.
func sealFrame(b []byte, seed uint32) {
	binary.LittleEndian.PutUint32(b, uint32(len(b)-frameHeader))
	binary.LittleEndian.PutUint32(b[4:], crc32.Update(seed, castagnoli, b[:4]))
	binary.LittleEndian.PutUint32(b[8:], crc32.Update(seed, castagnoli, b[frameHeader:]))
}

// frames reads the frames of a file up to an offset.
type frames struct {
	from    io.ReaderAt
	seed    uint32
	at, end int64
	body    []byte // of the last frame
}

// next reads a frame. It returns ErrDamaged if there is no valid one, or an error of the disk.
func (f *frames) next() error {
	var h [frameHeader]byte
	if err := f.read(h[:], f.at); err != nil {
		return err
	}
	size := int64(binary.LittleEndian.Uint32(h[:]))
	if crc32.Update(f.seed, castagnoli, h[:4]) != binary.LittleEndian.Uint32(h[4:]) || size > f.end-f.at-frameHeader {
		return ErrDamaged
	}
	f.body = slices.Grow(f.body[:0], int(size))[:size]
	if err := f.read(f.body, f.at+frameHeader); err != nil {
		return err
	}
	if crc32.Update(f.seed, castagnoli, f.body) != binary.LittleEndian.Uint32(h[8:]) {
		return ErrDamaged
	}
	f.at += frameHeader + size
	return nil
}

func (f *frames) read(b []byte, at int64) error {
	if n, err := f.from.ReadAt(b, at); n < len(b) {
		return torn(err, io.EOF)
	}
	return nil
}

// pieces is a reader whose content a function appends piece by piece, until that returns an error.
type pieces struct {
	next  func([]byte) ([]byte, error)
	piece []byte
	taken int
	err   error
}

// Read implements io.Reader.
func (p *pieces) Read(b []byte) (int, error) {
	for ; p.taken == len(p.piece); p.taken = 0 {
		if p.err != nil {
			return 0, p.err
		}
		p.piece, p.err = p.next(p.piece[:0])
	}
	n := copy(b, p.piece[p.taken:])
	p.taken += n
	return n, nil
}
