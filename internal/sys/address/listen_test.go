package address

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sys/vnet"
)

// oneName resolves every name to the same addresses. The machine has none in 198.51.100.0/24.
type oneName struct {
	*memnet.Network
	addrs string
}

func useOneName(t *testing.T, addrs string) oneName {
	n := oneName{memnet.New(), addrs}
	t.Cleanup(vnet.Use(n))
	t.Cleanup(func() { clear(resolved.names) })
	return n
}

func (n oneName) LookupNetIP(context.Context, string, string) (all []netip.Addr, _ error) {
	for a := range strings.FieldsSeq(n.addrs) {
		all = append(all, netip.MustParseAddr(a))
	}
	return all, nil
}

func (n oneName) Listen(network, at string) (net.Listener, error) {
	if strings.HasPrefix(at, "198.51.100.") {
		return nil, syscall.EADDRNOTAVAIL
	}
	return n.Network.Listen(network, at)
}

func TestListenBindsEveryLocalAddress(t *testing.T) {
	for addrs, want := range map[string]string{
		"2001:db8::1 192.0.2.1":               "[192.0.2.1:7 [2001:db8::1]:7]",
		"127.0.1.1 2001:db8::1":               "[[2001:db8::1]:7 127.0.1.1:7]",
		"198.51.100.1 2001:db8::1":            "[[2001:db8::1]:7]",
		"192.0.2.1 ::ffff:192.0.2.1 fe80::1":  "[192.0.2.1:7]",
		"198.51.100.1":                        syscall.EADDRNOTAVAIL.Error(),
		"fe80::1":                             "listen tcp: lookup r1.test: no usable address",
		"1:: 2:: 3:: 4:: 5:: 6:: 7:: 8:: 9::": "[[1::]:7 [2::]:7 [3::]:7 [4::]:7 [5::]:7 [6::]:7 [7::]:7 [8::]:7]",
	} {
		synctest.Test(t, func(t *testing.T) {
			useOneName(t, addrs)
			l, err := Listen("r1.test:7")
			got := fmt.Sprint(err)
			if err == nil {
				got = fmt.Sprint(Bound(l))
				defer l.Close()
			}
			if got != want {
				t.Errorf("%s: got %s, want %s", addrs, got, want)
			}
		})
	}
}

// Callers that choose the address in use would reach another program.
func TestListenFailsIfOneAddressIsInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := useOneName(t, "192.0.2.1 2001:db8::1")
		if _, err := Listen("[2001:db8::1]:7"); err != nil {
			t.Fatal(err)
		}
		if _, err := Listen("r1.test:7"); !errors.Is(err, syscall.EADDRINUSE) || n.OpenSockets() != 1 {
			t.Errorf("got %v and %d open sockets", err, n.OpenSockets())
		}
	})
}

func TestConnectTriesBothVersions(t *testing.T) {
	for _, test := range []struct{ own, listens, from string }{
		{"192.0.2.1 2001:db8::1", "192.0.2.2", "192.0.2.1"},
		{"2001:db8::1 192.0.2.1", "192.0.2.2", "192.0.2.1"},
		{"192.0.2.1 2001:db8::1", "2001:db8::2", "2001:db8::1"},
		{"192.0.2.1", "2001:db8::2", "127.0.0.1"},           // the system's choice
		{"192.0.2.1", "2001:db8::2 192.0.2.2", "192.0.2.1"}, // the peer admits only the address that it knows
	} {
		synctest.Test(t, func(t *testing.T) {
			useOneName(t, "2001:db8::2 192.0.2.2")
			for ip := range strings.FieldsSeq(test.listens) {
				if _, err := Listen(net.JoinHostPort(ip, "7")); err != nil {
					t.Fatal(err)
				}
			}
			s := Source{Host: "r1.test", Patience: time.Second, Lookup: oneName{addrs: test.own}.LookupNetIP}
			conn, err := s.Connect(t.Context(), "r2.test:7")
			if err != nil || conn.LocalAddr().(*net.TCPAddr).IP.String() != test.from {
				t.Errorf("%+v: got %v, %v", test, conn, err)
			}
		})
	}
}
