package mesh

import (
	"crypto/ed25519"
	"net"
	"testing"

	"github.com/primebft/prime/internal/sys/address"
)

// TestDatagramsAtEveryAddress: on real sockets, peers that know each other only by the second address of their
// listeners use datagrams.
func TestDatagramsAtEveryAddress(t *testing.T) {
	t.Parallel()
	for _, hosts := range [][]string{{"127.0.0.1", "::1"}, {"::1", "127.0.0.1"}, {"127.0.0.1", "127.0.0.2"}} {
		t.Run(hosts[1], func(t *testing.T) {
			c := &cluster{}
			for id := 1; id <= 2; id++ {
				var both []net.Listener
				for _, host := range hosts {
					l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
					if err != nil {
						t.Skipf("this machine has no %s: %v", host, err)
					}
					t.Cleanup(func() { _ = l.Close() })
					both = append(both, l)
				}
				c.first = append(c.first, address.Join(both))
				c.peers = append(c.peers,
					Peer{ID: id, Address: both[1].Addr().String(), PublicKey: testKey(id).Public().(ed25519.PublicKey)})
			}
			r1, r2 := c.run(t, 1, withDatagrams), c.run(t, 2, withDatagrams)
			upBy(t, true, r1, r2)
			exchange(t, r1, r2)
		})
	}
}
