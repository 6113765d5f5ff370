package memnet_test

import (
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sys/vnet"
)

// At 8 Mbit/s, each of these payloads takes a millisecond with its headers.
const datagramBytes, segmentBytes = 958, 934

var receiver = netip.MustParseAddrPort("127.0.1.9:1")

func bind(n *memnet.Network, ip string) vnet.PacketConn {
	return must(n.ListenUDP(netip.AddrPortFrom(netip.MustParseAddr(ip), 1)))
}

func TestSocketsShareTheUplink(t *testing.T) {
	connected(t, func(t *testing.T, n *memnet.Network, dialed, accepted net.Conn) {
		n.Host(server).SetUplink(8e6)
		in, began := must(n.ListenUDP(receiver)), time.Now()
		must(bind(n, server).WriteToUDPAddrPort(make([]byte, datagramBytes), receiver))
		must(accepted.Write(make([]byte, segmentBytes)))
		must(bind(n, "127.0.1.2").WriteToUDPAddrPort([]byte{1}, receiver))
		for i, want := range []int{1, datagramBytes} {
			got, _, _, _, err := in.ReadMsgUDPAddrPort(make([]byte, 2000), nil)
			if took := time.Since(began); got != want || took != n.Latency+time.Duration(i)*time.Millisecond {
				t.Errorf("datagram %d: %d bytes after %v: %v", i, got, took, err)
			}
		}
		must(io.ReadFull(dialed, make([]byte, segmentBytes)))
		if got, want := time.Since(began), n.Latency+2*time.Millisecond; got != want {
			t.Errorf("the segment arrived after %v, want %v", got, want)
		}
	})
}

func TestFullSendBufferBlocks(t *testing.T) {
	connected(t, func(t *testing.T, n *memnet.Network, _, _ net.Conn) {
		n.Host(server).SetUplink(8e6)
		out, began := bind(n, server), time.Now()
		const fit = 208<<10/datagramBytes + 1
		for range fit + 10 {
			must(out.WriteToUDPAddrPort(make([]byte, datagramBytes), receiver))
		}
		must(bind(n, server).WriteToUDPAddrPort([]byte{1}, receiver)) // another socket has its own buffer
		if took := time.Since(began); took != 10*time.Millisecond {
			t.Errorf("the writes took %v, want 10ms", took)
		}
	})
}

func TestDatagramOvertakesALargeWrite(t *testing.T) {
	connected(t, func(t *testing.T, n *memnet.Network, dialed, accepted net.Conn) {
		n.Host(server).SetUplink(8e6)
		in := must(n.ListenUDP(receiver))
		go accepted.Write(make([]byte, 100_000))
		must(io.ReadFull(dialed, make([]byte, 1)))
		began := time.Now()
		must(bind(n, server).WriteToUDPAddrPort([]byte{1}, receiver))
		_, _, _, _, err := in.ReadMsgUDPAddrPort(make([]byte, 1), nil)
		if waited := time.Since(began) - n.Latency; err != nil || waited > 7*time.Millisecond {
			t.Errorf("the datagram waited for %v, want at most four segments: %v", waited, err)
		}
		must(io.ReadFull(dialed, make([]byte, 100_000-1)))
	})
}
