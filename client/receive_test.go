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

// A client asks once for the Pong that ends a backlog, and can then take the replica for dead again.
func TestBacklogEndsWithTheNextPong(t *testing.T) {
	t.Parallel()
	_, l := batchingClient(0)
	l.setBacklogged(true)
	l.setBacklogged(true)
	ping := clientwire.AppendPing(nil, clientwire.KindPing, 1)
	if !bytes.Equal(l.buf, ping) || !l.probe.Backlogged() {
		t.Errorf("during a backlog, the client sends %x, and the probe can fail: %v", l.buf, !l.probe.Backlogged())
	}
	if l.setBacklogged(false); l.probe.Backlogged() {
		t.Error("the probe cannot fail after the backlog")
	}
}
