package client

import (
	"bufio"
	"bytes"
	"testing"

	"github.com/primebft/prime/internal/rpc/clientwire"
)

// The read deadline must move before every read from the connection, including one in the middle of a frame.
func TestHasFrame(t *testing.T) {
	frame := clientwire.AppendPing(nil, clientwire.KindPong, 1)
	for size := range 2 * len(frame) {
		in := bufio.NewReader(bytes.NewReader(bytes.Repeat(frame, 2)[:size]))
		_, _ = in.Peek(size)
		if got, want := hasFrame(in), size >= len(frame); got != want {
			t.Errorf("%d bytes buffered, frames of %d: hasFrame is %v", size, len(frame), got)
		}
	}
}
