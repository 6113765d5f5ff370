package mesh

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/primebft/prime/internal/lab/transport/transporttest"
	"github.com/primebft/prime/transport"
)

// TestTinyFragmentsDoNotDelayPeers: all peers of a class share one receiving goroutine. r3 sends r1 a datagram full of
// fragments, each of which would cost a search of r3's unfinished messages. r1 processes none of them, stops opening
// r3's datagrams, and keeps receiving those of r2.
func TestTinyFragmentsDoNotDelayPeers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	r1, r2, r3 := c.run(t, 1, withDatagrams), c.run(t, 2, withDatagrams), c.run(t, 3, withDatagrams)
	upBy(t, true, r1, r2)
	upBy(t, true, r1, r3)
	from, at := r3.peers[1], r1.peers[3]
	for number := range uint32(400) {
		body := append(binary.LittleEndian.AppendUint32([]byte{4}, number+1), make([]byte, 8)...)
		body = append(body, bytes.Repeat([]byte{2, 0, 2, 2, 0, 0, 'x'}, 200)...) // the first of two fragments
		from.mu.Lock()
		packet := from.lane(transport.Bounded).sessions[0].sealer.Seal(r3.clock.Now(), nil, body)
		from.mu.Unlock()
		r1.receive(packet, addrPort(r3.listener.Addr()), nil)
	}
	at.mu.Lock()
	taken := at.lane(transport.Bounded).sessions[0].link.Counters().Received
	at.mu.Unlock()
	if refused := r1.peer(3).Refused; taken != 0 || refused != 1 {
		t.Errorf("%d segments were processed and %d refused, want 0 and 1", taken, refused)
	}
	r2.Send(1, transport.Frame{Class: transport.Bounded, Source: 2, Bytes: []byte("vote")})
	transporttest.Eventually(t, "the frame of r2", func() bool { return r1.frames(2) > 0 })
}
