// Package reader connects those who read with the replicas of a cluster: followers, backups, and replicas that take
// barriers. Package follower decides what they believe; this one moves the bytes, on both sides.
//
// A connection begins as one of package operator, whose question "read" admits it (docs/spec/reader-protocol.md).
// Then both sides send frames: a length (u32, little-endian), and a question or an answer of package follower. When the
// replica's epoch ends, both send Leave, and the connection becomes idle (see gateway.Idle).
package reader

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"time"

	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/internal/sys/stall"
)

// Limits of a connection.
const (
	maxQuestion = 64 << 10                 // bytes of a reader's frame; those of a transfer are the largest
	maxAnswer   = merkle.MaxSize + 128<<10 // bytes of a replica's
	keepAlive   = 5 * time.Second          // a reader asks something so often, and is answered
	silence     = 4 * keepAlive            // after which either side gives a connection up
	writeTime   = 10 * time.Second         // for stall.Piece bytes
)

// leave is the body of the frame Leave. It is no topic of package follower, so a reader of release 1.9.0 disconnects.
const leave = "\x06"

// errLeft ends a link whose replica has sent Leave.
var errLeft = errors.New("the replica has left the epoch")

func leaveFrame() []byte {
	return appendFrame(nil, func(b []byte) []byte { return append(b, leave...) })
}

// appendFrame appends what body appends, with its length before it.
func appendFrame(b []byte, body func([]byte) []byte) []byte {
	at := len(b)
	b = body(append(b, 0, 0, 0, 0))
	binary.LittleEndian.PutUint32(b[at:], uint32(len(b)-at-4))
	return b
}

// blocksFrame is the body that carries a frame of package transfer.
func blocksFrame(frame []byte) func([]byte) []byte {
	return func(b []byte) []byte { return append(append(b, byte(follower.Blocks)), frame...) }
}

// readFrame reads a frame of 1 to limit bytes into memory of its own. The deadline may be nil.
func readFrame(in *bufio.Reader, limit int, deadline *stall.Deadline) ([]byte, error) {
	if err := deadline.Extend(); err != nil {
		return nil, err
	}
	var head [4]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return nil, err
	}
	size := binary.LittleEndian.Uint32(head[:])
	if size == 0 || size > uint32(limit) {
		return nil, follower.ErrMalformed
	}
	body := make([]byte, size)
	return body, deadline.ReadBody(in, body)
}
