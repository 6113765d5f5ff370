// Package stall times out a connection that makes no progress. A deadline for a whole frame or batch would also end
// connections that work, if the data is large and the link is slow.
package stall

import (
	"io"
	"time"
)

// Piece is the number of bytes that must be transferred within one timeout.
const Piece = 64 << 10

// Deadline is the deadline of one direction of a connection. It is not safe for concurrent use.
type Deadline struct {
	Set     func(time.Time) error // the connection's SetReadDeadline or SetWriteDeadline
	Timeout time.Duration

	// Reply, unless nil, is a read deadline that Write extends after each whole piece, because the peer cannot answer a
	// ping that waits behind the data. Smaller writes prove nothing: the kernel buffers them even if the peer is down.
	Reply *Deadline

	extended time.Time
}

// Extend leaves at least 15/16 of the timeout. Setting a deadline changes a timer of the runtime, so calls in quick
// succession share one. On a nil Deadline it does nothing.
func (d *Deadline) Extend() error {
	if d == nil || time.Since(d.extended) <= d.Timeout/16 {
		return nil
	}
	d.extended = time.Now()
	return d.Set(d.extended.Add(d.Timeout))
}

// Write writes b, and extends the deadline before each piece.
func (d *Deadline) Write(w io.Writer, b []byte) error {
	for len(b) > 0 {
		if err := d.Extend(); err != nil {
			return err
		}
		n, err := w.Write(b[:min(len(b), Piece)])
		if err == nil && n == Piece {
			err = d.Reply.Extend()
		}
		if err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

// ReadBody fills b with the body of a frame, and extends the deadline between pieces. The caller has extended it before
// reading the frame's header.
func (d *Deadline) ReadBody(r io.Reader, b []byte) error {
	for {
		n, err := io.ReadFull(r, b[:min(len(b), Piece)])
		if err != nil || n == len(b) {
			return err
		}
		if err := d.Extend(); err != nil {
			return err
		}
		b = b[n:]
	}
}
