package overlay

import (
	"encoding/binary"
	"fmt"

	"github.com/primebft/prime/internal/net/relay"
	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/transport"
)

// protocol is what a node and a replica that is attached to it speak.
const protocol = "prime-overlay-attach/1"

// What they tell each other.
const (
	tellSend    = 1 // to the node: class, whether it yields, for whom, a packet
	tellPacket  = 2 // to the replica: from whom, class, a packet
	tellPresent = 3 // to the replica: who can be reached
	tellBusy    = 4 // to the replica: whether the node has enough of it to send, but for TIMELY

	tellTopology = 5 // to the replica, once: what the node has
)

// tellHeader is more than any of these takes beside a packet.
const tellHeader = 32

func appendSend(b []byte, c transport.Class, yields bool, to group.Set, packet []byte) []byte {
	b, start := frame.Begin(b, tellSend)
	b = append(b, byte(c), flag(yields))
	b = binary.LittleEndian.AppendUint64(b, uint64(to))
	return frame.End(append(b, packet...), start)
}

func readSend(from group.ID, body []byte) (relay.Message, error) {
	c := frame.Read(body)
	m := relay.Message{From: from, Class: transport.Class(c.U8()), Yields: c.U8() == 1, To: group.Set(c.U64())}
	m.Bytes = append([]byte(nil), c.Rest()...)
	if c.Short() || m.Class < transport.Timely || m.Class > transport.Bulk {
		return m, fmt.Errorf("%s sent a malformed message", from)
	}
	return m, nil
}

func appendPacket(b []byte, d *relay.Delivery) []byte {
	b, start := frame.Begin(b, tellPacket)
	b = append(b, byte(d.From), byte(d.Class))
	return frame.End(append(b, d.Bytes...), start)
}

func appendPresent(b []byte, s group.Set) []byte {
	b, start := frame.Begin(b, tellPresent)
	return frame.End(binary.LittleEndian.AppendUint64(b, uint64(s)), start)
}

func appendBusy(b []byte, busy bool) []byte {
	b, start := frame.Begin(b, tellBusy)
	return frame.End(append(b, flag(busy)), start)
}

func appendTopology(b, text []byte) []byte {
	b, start := frame.Begin(b, tellTopology)
	return frame.End(append(b, text...), start)
}

func flag(on bool) byte {
	if on {
		return 1
	}
	return 0
}
