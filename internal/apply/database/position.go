package database

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"

	"github.com/primebft/prime/app"
)

// UnknownTime is the time of a checkpoint whose agreed timestamp the caller does not know.
const UnknownTime = math.MaxInt64

// Point is a place in a stream of records.
type Point struct {
	At    app.Position // the last record
	Epoch uint32       // of that record; for a checkpoint, the epoch of the next one
	Time  int64        // agreed timestamp of that record, or UnknownTime
	Sum   [32]byte     // digest of the stream up to that record; zero if unknown, as on the application socket
}

// position is the value that a database stores. Its encoding is stored data: later versions must still read it.
type position struct {
	Format  uint8
	Cluster [32]byte
	Point
}

const (
	formatInvalid = 0 // alone, or followed by any 8 bytes; package app writes it too
	formatFirst   = 1 // the fields of position in order, little-endian, followed by their CRC-32 (IEEE)
	formatClaim   = 2 // package app writes it when it finds content in a database without a position
	formatSuspect = 3 // like formatFirst, but the state must not be resumed
)

func invalid() []byte { return make([]byte, 9) }

func isInvalid(b []byte) bool {
	return len(b) == 0 || b[0] == formatInvalid && (len(b) == 1 || len(b) == 9)
}

func encode(cluster [32]byte, p Point) []byte { return position{formatFirst, cluster, p}.encode() }

func (p position) encode() []byte {
	b, err := binary.Append(nil, binary.LittleEndian, p)
	if err != nil {
		panic(err) // the type has a fixed size
	}
	return binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// PointOf returns the point in a position that a database has stored.
func PointOf(stored []byte) (Point, error) {
	p, err := decode(stored)
	return p.Point, err
}

func decode(b []byte) (p position, err error) {
	_, err = binary.Decode(b, binary.LittleEndian, &p)
	if err != nil || p.Format != formatFirst && p.Format != formatSuspect || !bytes.Equal(b, p.encode()) {
		return position{}, errors.New("its position is damaged, or was not written by this version of Prime; check that Position " +
			"returns a copy of the bytes that Apply received, or " + moveAside)
	}
	return p, nil
}
