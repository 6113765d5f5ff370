package memnet_test

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/unixsock"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/internal/sys/vnet"
)

const server = "127.0.1.1"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// connected runs a test with both ends of a connection to the server.
func connected(t *testing.T, test func(t *testing.T, n *memnet.Network, dialed, accepted net.Conn)) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		defer vnet.Use(n)()
		n.SetName("server.test", server)
		l := must(vnet.Listen("tcp", server+":1"))
		test(t, n, must(address.Dial(t.Context(), "server.test:1")), must(l.Accept()))
	})
}

func TestStreamBlocksWhenFull(t *testing.T) {
	connected(t, func(t *testing.T, n *memnet.Network, dialed, accepted net.Conn) {
		_ = dialed.SetDeadline(time.Now().Add(time.Second))
		must(dialed.Write(make([]byte, 1<<20)))
		if _, err := dialed.Write([]byte{1}); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error(err)
		}
		_ = dialed.Close()
		if got := len(must(io.ReadAll(accepted))); got != 1<<20 || n.OpenSockets() != 2 {
			t.Errorf("%d bytes, %d sockets", got, n.OpenSockets())
		}
	})
}

func TestStoppedHostIsCutOff(t *testing.T) {
	for want, stop := range map[error]func(*memnet.Host){
		syscall.ECONNRESET: (*memnet.Host).Kill, syscall.ETIMEDOUT: (*memnet.Host).PowerOff,
	} {
		connected(t, func(t *testing.T, n *memnet.Network, dialed, accepted net.Conn) {
			from, to := netip.MustParseAddrPort(server+":1"), netip.MustParseAddrPort("127.0.1.2:1")
			sender, receiver := must(vnet.ListenUDP(from, nil)), must(vnet.ListenUDP(to, nil))
			must(vnet.Listen("tcp", to.String()))
			must(accepted.Write([]byte("sent")))
			must(sender.WriteToUDPAddrPort([]byte("sent"), to))
			stop(n.Host(server))
			_, tcp := accepted.Write([]byte("late"))
			_, udp := sender.WriteToUDPAddrPort([]byte("late"), to)
			_, dial := (&address.Source{Host: server}).Connect(t.Context(), to.String())
			if tcp == nil || udp == nil || dial == nil {
				t.Errorf("the stopped host can send: %v, %v, %v", tcp, udp, dial)
			}
			if got, err := io.ReadAll(dialed); string(got) != "sent" || !errors.Is(err, want) {
				t.Errorf("read %q, %v; want %v", got, err, want)
			}
			if size, _, _, source, err := receiver.ReadMsgUDPAddrPort(make([]byte, 9), nil); size != 4 || source != from {
				t.Error(size, source, err)
			}
		})
	}
}

func TestUnixSocketAfterKill(t *testing.T) {
	connected(t, func(t *testing.T, n *memnet.Network, _, _ net.Conn) {
		defer vfs.Mount("/m", memfs.New("/m"))()
		h := n.Host(server, "/m")
		for range 2 {
			l := must(unixsock.Listen("/m", "s"))
			must(must(unixsock.Dial(t.Context(), "/m", "s")).Write([]byte{1}))
			must(must(l.Accept()).Read([]byte{0}))
			h.Kill()
			if _, err := unixsock.Dial(t.Context(), "/m", "s"); !errors.Is(err, unixsock.ErrNotRunning) {
				t.Fatal(err)
			}
			h.Restart()
		}
	})
}
