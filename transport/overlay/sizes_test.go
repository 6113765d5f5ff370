package overlay

import (
	"bufio"
	"bytes"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/net/relay"
	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/transport"
)

func TestRefusalOfLargeFramesNamesTheSettings(t *testing.T) {
	t.Parallel()
	size := MaxFrame
	o := Options{Self: 1, Key: replicaKey(1), Nodes: []Attachment{{}}, BudgetBytes: 16 << 20,
		MaxFrame: func(transport.Class) int { return size }}
	if err := o.check(); err != nil {
		t.Fatal(err)
	}
	size++
	_, err := New(o)
	if err == nil || !strings.Contains(err.Error(), "limits.request_bytes and limits.update_bytes") {
		t.Errorf("frames of %d bytes: %v", size, err)
	}
}

// A frame between nodes has space for the longest route, which a faulty source can fill with payload instead.
func TestOversizedPacketDetachesNoReplica(t *testing.T) {
	t.Parallel()
	c := newClient(2, nil, nil)
	n := &Node{clients: map[group.ID]*client{2: c}}
	for _, size := range []int{MaxPacket + frameMore/2, MaxPacket} {
		n.deliver(&relay.Delivery{From: 1, To: group.SetOf(2), Class: transport.Bulk, Bytes: make([]byte, size)})
	}
	_, body, err := frame.NewReader(bufio.NewReader(bytes.NewReader(c.take(nil))), MaxPacket+tellHeader).Next()
	if err != nil || len(body) != 2+MaxPacket {
		t.Errorf("the replica reads %d bytes: %v", len(body), err)
	}
}
