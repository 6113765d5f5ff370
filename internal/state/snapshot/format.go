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

// Format is the version of the files that this package writes and reads.
const Format = 1

// Layout of a file, numbers little-endian: a page with magic, format (u32), owner (32 bytes), manifest, and CRC-32C (u32) of all
// that, then zeros; the blocks; the leaves.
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

// header is the first page of a file.
func header(owner [32]byte, m *merkle.Manifest) []byte {
	b := append(make([]byte, 0, pageSize), magic...)
	b = binary.LittleEndian.AppendUint32(b, Format)
	b = append(b, owner[:]...)
	b = m.Append(b)
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	return b[:pageSize]
}

// parseHeader reads the first page of a file. Any bytes give a manifest or an error; the format is known before anything else is
// believed.
func parseHeader(b []byte, owner [32]byte, once func([32]byte) bool) (m merkle.Manifest, err error) {
	if len(b) < headerSize || string(b[:len(magic)]) != magic {
		return m, fmt.Errorf("%w: invalid checkpoint header", ErrDamaged)
	}
	if format := binary.LittleEndian.Uint32(b[len(magic):]); format != Format && format != 0 && !formatDamaged(b) {
		return m, fmt.Errorf("%w: it has format %d and this program reads format %d; start the replica with the version of Prime that "+
			"wrote it", ErrVersion, format, Format)
	}
	if crc32.Checksum(b[:headerSize-4], castagnoli) != binary.LittleEndian.Uint32(b[headerSize-4:]) {
		return m, fmt.Errorf("%w: checksum mismatch in its header", ErrDamaged)
	}
	from := len(magic) + 4
	if found := [32]byte(b[from:]); found != owner && (once == nil || !once(found)) {
		return m, fmt.Errorf("%w: it was written by %x and this is %x; every replica of every cluster needs its own data "+
			"directory", ErrForeign, b[from:from+8], owner[:8])
	}
	if m, err = merkle.Decode(b[from+32 : from+32+merkle.ManifestSize]); err != nil {
		return m, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return m, nil
}

// formatDamaged reports whether the checksum shows that a header was written with this program's format number.
func formatDamaged(b []byte) bool {
	repaired := slices.Clone(b[:headerSize-4])
	binary.LittleEndian.PutUint32(repaired[len(magic):], Format)
	return crc32.Checksum(repaired, castagnoli) == binary.LittleEndian.Uint32(b[headerSize-4:])
}

// fileSize is the length of a complete file.
func fileSize(m *merkle.Manifest) int64 {
	return pageSize + int64(m.TotalBytes) + int64(m.Count())*int64(leafSize)
}

// writeLeaves writes the leaves to the end of a file.
func writeLeaves(f file.LargeFile, m *merkle.Manifest, leaves []wire.Digest) error {
	b := make([]byte, 0, min(len(leaves), merkle.ChunkLeaves)*leafSize)
	at := pageSize + int64(m.TotalBytes)
	for i := range leaves {
		b = append(b, leaves[i][:]...)
		if len(b) == cap(b) || i == len(leaves)-1 {
			if _, err := f.WriteAt(b, at); err != nil {
				return err
			}
			at += int64(len(b))
			b = b[:0]
		}
	}
	return nil
}

// load reads what a file says of itself: its manifest and its leaves, which the root of the manifest proves. ErrDamaged, ErrVersion
// or ErrForeign, or an error of the disk.
func load(f file.LargeFile, owner [32]byte, once func([32]byte) bool) (m merkle.Manifest, leaves []wire.Digest,
	err error) {
	size, err := f.Size()
	if err != nil {
		return m, nil, err
	}
	page := make([]byte, pageSize)
	if size < pageSize {
		page = page[:size]
	}
	if _, err := f.ReadAt(page, 0); err != nil && size > 0 {
		return m, nil, err
	}
	if m, err = parseHeader(page, owner, once); err != nil {
		return m, nil, err
	}
	if size != fileSize(&m) {
		return m, nil, fmt.Errorf("%w: it has %d bytes and should have %d", ErrDamaged, size, fileSize(&m))
	}
	b := make([]byte, m.Count()*leafSize)
	if _, err := f.ReadAt(b, pageSize+int64(m.TotalBytes)); err != nil {
		return m, nil, err
	}
	leaves = make([]wire.Digest, m.Count())
	for i := range leaves {
		copy(leaves[i][:], b[i*leafSize:])
	}
	if merkle.Root(leaves) != m.Root {
		return m, nil, fmt.Errorf("%w: its block hashes do not match the Merkle root", ErrDamaged)
	}
	return m, leaves, nil
}
