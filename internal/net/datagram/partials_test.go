package datagram

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"

	"github.com/primebft/prime/internal/proto/wire"
)

// segmentOf is the body of a segment.
func segmentOf(number uint32, chunks ...chunk) []byte {
	b := append(binary.LittleEndian.AppendUint32([]byte{recordSegment}, number), make([]byte, 8)...)
	for i := range chunks {
		b = chunks[i].append(b)
	}
	return b
}

// tinyFragment is the first byte of a message of count bytes.
func tinyFragment(count byte) chunk {
	return chunk{kind: chunkFragment, count: count, total: uint32(count), bytes: []byte("x")}
}

// TestUnfinishedMessagesAreFew: a peer begins 20,000 tiny messages and finishes none, with and without a gap in its
// segments. No more are kept than a correct peer can have in flight.
func TestUnfinishedMessagesAreFew(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		count     byte
		gap       uint32 // the segment that never arrives; 0: none
		wantAtEnd int
	}{{2, 0, 2}, {MaxFragments, 0, MaxFragments}, {MaxFragments, 10_000, mostPartials - 1}} {
		l := New(1, Options{Class: wire.Bounded, Shared: NewShared(0)})
		for n := uint32(1); n <= 20_000; n++ {
			if n == c.gap {
				continue
			}
			if err := l.Receive(1, segmentOf(n, tinyFragment(c.count)), true, nil); err != nil {
				t.Fatal(err)
			}
			if len(l.in.partials) > mostPartials {
				t.Fatalf("%+v: %d messages are kept, limit %d", c, len(l.in.partials), mostPartials)
			}
		}
		if kept := len(l.in.partials); kept != c.wantAtEnd || l.in.held != kept*int(c.count) {
			t.Errorf("%+v: %d messages and %d bytes are kept", c, kept, l.in.held)
		}
	}
}

// TestOneLookupPerSegment: a chunk that needs a search of the unfinished messages is alone in its segment.
func TestOneLookupPerSegment(t *testing.T) {
	t.Parallel()
	whole, abandoned := chunk{kind: chunkWhole, bytes: []byte("x")}, chunk{kind: chunkAbandoned, id: 1}
	for i, chunks := range [][]chunk{
		{tinyFragment(2), tinyFragment(2)}, {abandoned, abandoned}, {tinyFragment(2), whole}, {whole, abandoned},
	} {
		l := New(1, Options{Class: wire.Bounded, Shared: NewShared(0)})
		if err := l.Receive(1, segmentOf(1, chunks...), true, func([]byte) {}); !errors.Is(err, ErrBroken) {
			t.Errorf("segment %d: %v, want ErrBroken", i, err)
		}
	}
}

// TestLateFragment: a message is kept until its last segment has arrived, whichever segment is late.
func TestLateFragment(t *testing.T) {
	t.Parallel()
	const message = "abc"
	for _, order := range [][]byte{{0, 1, 2}, {2, 1, 0}, {0, 2, 1}, {1, 2, 0}} {
		l := New(1, Options{Class: wire.Bounded, Shared: NewShared(0)})
		var got []byte
		for _, i := range order {
			c := chunk{kind: chunkFragment, index: i, count: 3, total: 3, bytes: []byte{message[i]}}
			b := segmentOf(uint32(i)+1, c)
			if err := l.Receive(1, b, true, func(m []byte) { got = bytes.Clone(m) }); err != nil {
				t.Fatal(err)
			}
			clear(b) // the owner reuses its buffer
		}
		if string(got) != message || l.in.held != 0 {
			t.Errorf("order %v: delivered %q, %d bytes are held", order, got, l.in.held)
		}
	}
}
