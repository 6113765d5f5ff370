package memnet_test

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sim/memnet"
)

// sendDatagrams sends 1,000 datagrams from the server at once. It returns how many arrive, and when the last one does.
func sendDatagrams(n *memnet.Network) (count int, last time.Duration) {
	in, out, began := must(n.ListenUDP(receiver)), bind(n, server), time.Now()
	for range 1000 {
		must(out.WriteToUDPAddrPort(make([]byte, datagramBytes), receiver))
	}
	time.AfterFunc(time.Minute, func() { _ = in.Close() })
	for {
		if _, _, _, _, err := in.ReadMsgUDPAddrPort(make([]byte, 1), nil); err != nil {
			return count, last
		}
		count, last = count+1, time.Since(began)
	}
}

func TestDatagramsOnAPath(t *testing.T) {
	const ms = time.Millisecond
	for name, x := range map[string]struct {
		path        memnet.Path
		least, most int
		last        time.Duration
	}{
		"the router drops the tail": {memnet.Path{Delay: 30 * ms}, 100, 100, 130 * ms},
		"separate interface":        {memnet.Path{Delay: 30 * ms, SeparateInterface: true}, 1000, 1000, 30 * ms},
		"loss":                      {memnet.Path{Loss: 0.1, SeparateInterface: true}, 870, 930, 0},
		"the MTU suffices":          {memnet.Path{MTU: datagramBytes + 28}, 100, 100, 100 * ms},
		"the MTU is too small":      {memnet.Path{MTU: datagramBytes + 27}, 0, 0, 0},
		"outage":                    {memnet.Path{DownUntil: time.Unix(1<<32, 0)}, 0, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			connected(t, func(t *testing.T, n *memnet.Network, _, _ net.Conn) {
				n.Host(server).SetUplink(8e6)
				n.Host(server).SetRouter(100 * ms)
				n.Host(receiver.Addr().String()).ChangePath(n.Host(server), func(p *memnet.Path) { *p = x.path })
				if count, last := sendDatagrams(n); count < x.least || count > x.most || last != x.last {
					t.Errorf("%d arrived within %v, want %d to %d within %v", count, last, x.least, x.most, x.last)
				}
			})
		})
	}
}

func TestStreamOnAPath(t *testing.T) {
	connected(t, func(t *testing.T, n *memnet.Network, _, _ net.Conn) {
		const delay = 30 * time.Millisecond
		change := func(f func(*memnet.Path)) { n.Host(server).ChangePath(n.Host("127.0.0.1"), f) }
		change(func(p *memnet.Path) { p.Delay = delay })
		l := must(n.Listen("tcp", server+":9"))
		in := must(n.Dial(t.Context(), nil, "tcp", server+":9"))
		out := must(l.Accept())
		expect := func(what string, want time.Duration) {
			began := time.Now()
			must(out.Write([]byte{1}))
			must(io.ReadFull(in, make([]byte, 1)))
			if got := time.Since(began); got != want {
				t.Errorf("%s: the byte took %v, want %v", what, got, want)
			}
		}
		expect("no fault", delay)
		change(func(p *memnet.Path) { p.DownUntil = time.Now().Add(time.Second) })
		expect("outage", time.Second+delay)
		change(func(p *memnet.Path) { p.Loss = 1 })
		expect("loss", 3*delay)
	})
}

func TestStreamFillsTheRoutersQueue(t *testing.T) {
	connected(t, func(t *testing.T, n *memnet.Network, _, accepted net.Conn) {
		n.Host(server).SetUplink(8e6)
		n.Host(server).SetRouter(100 * time.Millisecond)
		must(accepted.Write(make([]byte, 200_000)))
		count, _ := sendDatagrams(n) // the stream writes pieces of 3 ms
		if dropped := n.Host(server).Traffic().Dropped; count < 22 || count > 28 || dropped != int64(1000-count)*1000 {
			t.Errorf("%d datagrams arrived and %d bytes were dropped, want a quarter of the queue to be free", count, dropped)
		}
	})
}
