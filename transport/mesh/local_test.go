package mesh

import (
	"context"
	"crypto/ed25519"
	"errors"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/config"
)

// severalAddresses is a cluster of two on a machine with several addresses, of which each is known by one that is not
// the first.
func severalAddresses(t *testing.T, listen func(host string) string) *cluster {
	t.Helper()
	c := &cluster{}
	for id, host := range []string{"127.0.0.2", "127.0.0.3"} {
		probe, err := net.Listen("tcp", net.JoinHostPort(host, "0")) // listen(host) may be the wildcard address
		if err != nil {
			t.Skipf("this machine has no %s: %v", host, err)
		}
		_ = probe.Close()
		l, err := net.Listen("tcp", net.JoinHostPort(listen(host), "0"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		_, port, _ := net.SplitHostPort(l.Addr().String())
		c.first = append(c.first, l)
		c.peers = append(c.peers, Peer{
			ID: id + 1, Address: net.JoinHostPort(host, port), PublicKey: testKey(id + 1).Public().(ed25519.PublicKey),
		})
	}
	return c
}

// TestSeveralAddresses: replicas that listen on all addresses of their machine speak from the one by which they are
// known, over TLS and in datagrams; so do replicas that know themselves by a name.
func TestSeveralAddresses(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		listen func(string) string
		own    string
	}{
		"listening on all": {func(string) string { return "" }, ""},
		"known by a name":  {func(host string) string { return host }, "localhost"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := severalAddresses(t, c.listen)
			start := func(id int) *replica {
				return cluster.run(t, id, func(o *Options) {
					withDatagrams(o)
					if c.own != "" {
						o.Peers = slices.Clone(o.Peers)
						o.Peers[id-1].Address = c.own + ":7100"
					}
				})
			}
			r1, r2 := start(1), start(2)
			exchange(t, r1, r2)
			upBy(t, true, r1, r2)
			for _, r := range []*replica{r1, r2} {
				if strangers := r.Discards().Strangers; strangers != 0 {
					t.Errorf("r%d does not know where %d datagrams came from", r.o.Self, strangers)
				}
			}
		})
	}
}

// TestLocals: which addresses a replica connects from.
func TestLocals(t *testing.T) {
	t.Parallel()
	names := map[string][]netip.Addr{
		"two":      {netip.MustParseAddr("192.0.2.7"), netip.MustParseAddr("2001:db8::7")},
		"loopback": {netip.MustParseAddr("127.0.1.1")},
	}
	for _, c := range []struct {
		name, host, listen string
		want               []string
	}{
		{"an address", "192.0.2.1", "0.0.0.0", []string{"192.0.2.1"}},
		{"a loopback address", "127.0.0.2", "0.0.0.0", []string{"127.0.0.2"}},
		{"a name", "two", "0.0.0.0", []string{"192.0.2.7", "2001:db8::7"}},
		{"a name that only this machine resolves so", "loopback", "0.0.0.0", nil},
		{"a name that nobody knows", "unknown", "0.0.0.0", nil},
		{"a name, and a certain address to listen on", "loopback", "127.0.0.1", []string{"127.0.0.1"}},
		{"nothing", "", "0.0.0.0", nil},
	} {
		l, err := net.Listen("tcp", net.JoinHostPort(c.listen, "0"))
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		m := &Mesh{host: c.host, listener: l, o: Options{Network: config.Network{Handshake: time.Hour}}}
		m.lookup = func(_ context.Context, _, host string) ([]netip.Addr, error) {
			if names[host] == nil {
				return nil, errors.New("no such host")
			}
			return names[host], nil
		}
		var got []string
		for _, a := range m.from().Addresses(t.Context()) {
			got = append(got, a.String())
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

// TestDatagramsStayWhole: Linux and macOS send datagrams whole or not at all, on sockets of either version of IP and
// of both.
func TestDatagramsStayWhole(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" && runtime.GOOS != "darwin" {
		t.Skip("nobody has tried how this system is told")
	}
	for _, at := range []string{"127.0.0.1:0", "[::1]:0", "[::]:0"} {
		s, err := bindSockets(netip.MustParseAddrPort(at), 0)
		if err != nil {
			t.Logf("this machine has no %s: %v", at, err)
			continue
		}
		defer s.closeAll()
		if !s.whole {
			t.Errorf("%s: datagrams may be cut up", at)
		}
	}
}
