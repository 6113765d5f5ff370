package gateway

import (
	"net"
	"testing"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sys/quota"
)

// TestFreeKeysLockNoClientOut: an address that fills all connections with new keys gives way to another address, and
// does not get the connection back.
func TestFreeKeysLockNoClientOut(t *testing.T) {
	t.Parallel()
	from := func(host, key byte) *session {
		return &session{client: wire.ClientID{key}, writes: true,
			party: quota.Address(&net.TCPAddr{IP: net.IP{192, 0, 2, host}})}
	}
	var c clients
	c.init(4, 8)
	for key := range byte(4) {
		c.add(from(1, key))
	}
	if gone, refused := c.add(from(2, 4)); refused != nil || gone == nil {
		t.Fatalf("a client at another address is refused: %+v", refused)
	}
	if gone, refused := c.add(from(1, 5)); refused == nil {
		t.Errorf("the full address displaces key %d", gone.client[0])
	}
	if got := c.usage(); got.Open != 4 || got.Limit != 4 || got.Refused != 2 {
		t.Errorf("after a displaced client and a refused one: %+v", got)
	}
}
