package snapshot

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/storage/file"
)

// Formats of a checkpoint's file.
const (
	// Format is a list of blocks, which are in BlocksDir. The store writes only this one.
	Format = 2
	// wholeFormat contains the blocks. Releases up to 1.9.0 wrote it, and read no other.
	wholeFormat = 1
)

// Layout of a file, numbers little-endian: a page with magic, format (u32), owner (32 bytes), manifest, CRC-32C (u32)
// of all that, list.fresh (u64, zero in format 1), and zeros; in format 1, the blocks; the leaves.
const (
	magic      = "primeckp"
	pageSize   = 4096
	headerSize = len(magic) + 4 + 32 + merkle.ManifestSize + 4
	leafSize   = len(wire.Digest{})
)

// Errors of files.
var (
	// ErrVersion is a file of another version of Prime.
	ErrVersion = errors.New("snapshot: written in another format")
	// ErrForeign is a file of another replica.
	ErrForeign = errors.New("snapshot: belongs to another replica")
	// ErrDamaged is a file that is not as it was written.
	ErrDamaged = errors.New("snapshot: damaged")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// list is what the file of a checkpoint or transfer says about it.
type list struct {
	format   uint32
	owner    [32]byte
	manifest merkle.Manifest
	leaves   []wire.Digest
	// fresh is the bytes that no other checkpoint had when this one was stored. It only estimates the space for the
	// next, so it has no checksum.
	fresh uint64
}

// header is the first page of the file.
func (l *list) header() []byte {
	b := append(make([]byte, 0, pageSize), magic...)
	b = binary.LittleEndian.AppendUint32(b, l.format)
	b = append(b, l.owner[:]...)
	b = l.manifest.Append(b)
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	if l.format == Format {
		b = binary.LittleEndian.AppendUint64(b, l.fresh)
	}
	return b[:pageSize]
}

// parseHeader reads the first page of a file. Any bytes give a list without leaves or an error; the format is checked
// before anything else.
func parseHeader(b []byte, owner [32]byte, once func([32]byte) bool) (l list, err error) {
	if len(b) < headerSize+8 || string(b[:len(magic)]) != magic {
		return l, fmt.Errorf("%w: invalid checkpoint header", ErrDamaged)
	}
	l.format = binary.LittleEndian.Uint32(b[len(magic):])
	if l.format > Format && !writtenAs(b, Format) && !writtenAs(b, wholeFormat) {
		return l, fmt.Errorf("%w: it has format %d and this program reads formats up to %d; start the replica with the "+
			"version of Prime that wrote it", ErrVersion, l.format, Format)
	}
	if l.format == 0 || !writtenAs(b, l.format) {
		return l, fmt.Errorf("%w: checksum mismatch in its header", ErrDamaged)
	}
	from := len(magic) + 4
	if found := [32]byte(b[from:]); found != owner && (once == nil || !once(found)) {
		return l, fmt.Errorf("%w: it was written by %x and this is %x; every replica of every cluster needs its own "+
			"data directory", ErrForeign, b[from:from+8], owner[:8])
	}
	if l.manifest, err = merkle.Decode(b[from+32 : from+32+merkle.ManifestSize]); err != nil {
		return l, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	l.owner, l.fresh = [32]byte(b[from:]), l.manifest.TotalBytes
	if l.format == Format {
		l.fresh = min(l.fresh, binary.LittleEndian.Uint64(b[headerSize:]))
	}
	return l, nil
}

// writtenAs reports whether the checksum shows that a header was written with a format number.
func writtenAs(b []byte, format uint32) bool {
	header := slices.Clone(b[:headerSize-4])
	binary.LittleEndian.PutUint32(header[len(magic):], format)
	return crc32.Checksum(header, castagnoli) == binary.LittleEndian.Uint32(b[headerSize-4:])
}

// size is the length of the file.
func (l *list) size() int64 {
	size := pageSize + int64(l.manifest.Count())*int64(leafSize)
	if l.format == wholeFormat {
		size += int64(l.manifest.TotalBytes)
	}
	return size
}

// write passes a file of format 2 to write, in pieces.
func (l *list) write(write func([]byte) error) error {
	if err := write(l.header()); err != nil {
		return err
	}
	return l.writeLeaves(write)
}

func (l *list) writeLeaves(write func([]byte) error) error {
	b := make([]byte, 0, min(len(l.leaves), merkle.ChunkLeaves)*leafSize)
	for chunk := range slices.Chunk(l.leaves, merkle.ChunkLeaves) {
		b = b[:0]
		for i := range chunk {
			b = append(b, chunk[i][:]...)
		}
		if err := write(b); err != nil {
			return err
		}
	}
	return nil
}

// load reads the list of a file, whose leaves the root of its manifest proves. ErrDamaged, ErrVersion or ErrForeign, or
// an error of the disk.
func load(f file.LargeFile, owner [32]byte, once func([32]byte) bool) (*list, error) {
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	page := make([]byte, min(size, pageSize))
	if _, err := f.ReadAt(page, 0); err != nil && size > 0 {
		return nil, err
	}
	l, err := parseHeader(page, owner, once)
	if err != nil {
		return nil, err
	}
	if size != l.size() {
		return nil, fmt.Errorf("%w: it has %d bytes and should have %d", ErrDamaged, size, l.size())
	}
	b := make([]byte, l.manifest.Count()*leafSize)
	if _, err := f.ReadAt(b, size-int64(len(b))); err != nil {
		return nil, err
	}
	l.leaves = make([]wire.Digest, l.manifest.Count())
	for i := range l.leaves {
		copy(l.leaves[i][:], b[i*leafSize:])
	}
	if merkle.Root(l.leaves) != l.manifest.Root {
		return nil, fmt.Errorf("%w: its block hashes do not match the Merkle root", ErrDamaged)
	}
	return &l, nil
}
