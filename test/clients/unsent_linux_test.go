package clients

import (
	"net/netip"
	"os"
	"slices"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sys/stall"
)

// Write timeouts follow a connection's progress only if its socket buffers little. The simulated network has no such
// buffer, so this test uses real sockets.
func TestClientConnectionLimitsUnsentBytes(t *testing.T) {
	files := testcluster.New(t, testcluster.Options{})
	testcluster.Start(files, func(cfg config.Config) (*prime.Replica, error) {
		return prime.Open(cfg, sizedResults{}, prime.WithLogger(nil), prime.WithoutControlSocket(),
			prime.WithListeners(files.Listeners(cfg.Node.ID)))
	})
	conn := files.Dial(0)
	got := unsentLimits(t, netip.MustParseAddrPort(conn.Replicas()[0].Address))
	if want := []int{stall.Piece, stall.Piece}; !slices.Equal(got, want) {
		t.Errorf("the ends of the connection have TCP_NOTSENT_LOWAT %v, want %v", got, want)
	}
}

// unsentLimits returns TCP_NOTSENT_LOWAT of this process's connected sockets that have the address at either end.
func unsentLimits(t *testing.T, address netip.AddrPort) (limits []int) {
	open, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	matches := func(end unix.Sockaddr) bool {
		a, ok := end.(*unix.SockaddrInet4)
		return ok && netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port)) == address
	}
	for _, entry := range open {
		fd, _ := strconv.Atoi(entry.Name())
		local, _ := unix.Getsockname(fd)
		remote, _ := unix.Getpeername(fd)
		limit, err := unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT)
		if err == nil && remote != nil && (matches(local) || matches(remote)) {
			limits = append(limits, limit)
		}
	}
	return limits
}
