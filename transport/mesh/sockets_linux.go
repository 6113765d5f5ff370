package mesh

import (
	"cmp"
	"math/bits"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/internal/sys/vnet"
)

// bindSockets opens a socket for each class, and then one for each peer and class, all on one port.
func bindSockets(at netip.AddrPort, peers int) (sockets, error) {
	s := sockets{whole: true}
	control := func(_, _ string, c syscall.RawConn) error {
		var err error
		if e := c.Control(func(fd uintptr) {
			err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1)
			// Never cut up, and no message from the network makes packets smaller: those can be forged.
			v4 := unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_PROBE)
			v6 := unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER, unix.IPV6_PMTUDISC_PROBE)
			s.whole = s.whole && v4 == nil && (v6 == nil || at.Addr().Unmap().Is4())
		}); e != nil {
			return e
		}
		return err
	}
	for range (1 + peers) * len(datagramClasses) {
		udp, err := vnet.ListenUDP(at, control)
		if err != nil {
			s.closeAll()
			return sockets{}, err
		}
		s.add(udp)
	}
	return s, nil
}

// steer gives the kernel a program that chooses a datagram's socket from its header (package seal): by its session, or
// else by its class. If the kernel refuses the program, datagrams still arrive, but share receive buffers.
func (s *sockets) steer(routes []route) (err error) {
	program := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: 1}} // loads it as big-endian
	for _, r := range routes {
		program = append(program,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: bits.ReverseBytes32(r.session), Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: uint32(r.socket)})
	}
	program = append(program, []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: 0},
		{Code: unix.BPF_ALU | unix.BPF_RSH | unix.BPF_K, K: 3},
		{Code: unix.BPF_ALU | unix.BPF_AND | unix.BPF_K, K: 3},
		{Code: unix.BPF_ALU | unix.BPF_MOD | unix.BPF_K, K: uint32(len(datagramClasses))}, // BULK has no socket
		{Code: unix.BPF_RET | unix.BPF_A},
	}...)
	for _, one := range s.all {
		if one.index != 0 || one.raw == nil { // the sockets at one address share a program
			continue
		}
		_ = one.raw.Control(func(fd uintptr) {
			err = cmp.Or(err, unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_REUSEPORT_CBPF,
				&unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}))
		})
	}
	return err
}
