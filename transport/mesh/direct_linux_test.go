package mesh

import (
	"bytes"
	"net"
	"net/netip"
	"testing"
)

// TestDirectly: what is written and read without package net is what it would have been with it, over both versions of
// IP and between them, also if more waits than one call takes; and reading ends with the socket.
func TestDirectly(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ from, to string }{
		{"127.0.0.1", "127.0.0.1"}, {"::1", "::1"}, {"::", "127.0.0.1"}, {"127.0.0.1", "::ffff:127.0.0.1"},
	} {
		t.Run(c.from+" to "+c.to, func(t *testing.T) {
			t.Parallel()
			from, to := udpAt(t, c.from), udpAt(t, c.to)
			raw, err := from.SyscallConn()
			if err != nil {
				t.Fatal(err)
			}
			there := netip.AddrPortFrom(netip.MustParseAddr(c.to), to.LocalAddr().(*net.UDPAddr).AddrPort().Port())
			here := netip.AddrPortFrom(there.Addr().Unmap(), from.LocalAddr().(*net.UDPAddr).AddrPort().Port())
			got, ended := make(chan []byte, 100), make(chan struct{})
			for round, count := range []int{3*readBatch + 1, readBatch, 1, 1} {
				for i := range count {
					if !writeDirectly(raw, bytes.Repeat([]byte{byte(i)}, i+1), nil, there) {
						t.Fatal("the system does not take a datagram")
					}
				}
				if round == 0 {
					go func() {
						defer close(ended)
						readDirectly(to, func(packet []byte, source netip.AddrPort) {
							if source != here {
								t.Errorf("a datagram of %s seems to be of %s", here, source)
							}
							got <- bytes.Clone(packet)
						})
					}()
				}
				for range count {
					if b := <-got; len(b) == 0 || !bytes.Equal(b, bytes.Repeat([]byte{byte(len(b) - 1)}, len(b))) {
						t.Errorf("%v has come, and was not sent", b)
					}
				}
			}
			_, _ = from.Close(), to.Close()
			<-ended
			if writeDirectly(raw, []byte{1}, nil, there) {
				t.Error("a closed socket takes a datagram")
			}
		})
	}
}

// udpAt is a socket on a free port.
func udpAt(t *testing.T, host string) *net.UDPConn {
	conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.ParseIP(host)})
	if err != nil {
		t.Skipf("this machine does not have %s: %v", host, err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}
