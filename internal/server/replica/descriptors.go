package replica

import (
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/health"
)

// A process may open so many files. Whoever connects takes one, and a replica that has none left for the next part of
// its log has to stop. So it keeps some for itself, and refuses connections instead.

const (
	// ownDescriptors is how many a replica keeps for its log, its checkpoints, its links to others and its control socket.
	ownDescriptors = 96
	// peerDescriptors is how many it keeps more for each other replica that connects to it.
	peerDescriptors = 16
	// udpDescriptors of those are UDP sockets, which each epoch opens again. No connection may take them.
	udpDescriptors = 3
)

// admission refuses connections for which there are no descriptors. The system gives each the lowest number that is
// free: so a high one says that nearly all are in use, whoever uses them. The zero value refuses nobody.
type admission struct {
	below atomic.Int64 // the number from which on a connection is refused; 0: none is
	lacks *health.List
}

// refuses reports whether a connection has to be closed again.
func (a *admission) refuses(c net.Conn) bool {
	most := a.below.Load()
	s, ok := c.(syscall.Conn)
	if most == 0 || !ok {
		return false
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return false
	}
	full := false
	_ = raw.Control(func(fd uintptr) { full = int64(fd) >= most })
	if full {
		a.tell()
	}
	return full
}

// exhausted waits a moment if an Accept failed because there are no descriptors at all, and reports whether that was
// why.
func (a *admission) exhausted(err error) bool {
	if !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE) {
		return false
	}
	a.tell()
	<-time.After(acceptAgain)
	return true
}

// acceptAgain is how long nobody is accepted after there was no descriptor.
const acceptAgain = 50 * time.Millisecond

func (a *admission) tell() {
	a.lacks.Begin(health.Descriptors, "refusing connections because the process is close to its limit of open files: "+
		"raise the limit (ulimit -n, or LimitNOFILE= in the systemd unit)")
}

// descriptorLimit is how many files this process may open. Go has raised the soft limit to the hard one, and gives
// programs that it starts the former one.
func descriptorLimit() int {
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) != nil || files.Cur > 1<<30 {
		return 1 << 30
	}
	return int(files.Cur)
}

// room is how many descriptors there are for clients, and for everybody who connects.
func room(limit int, c config.Cluster) (clients, all int) {
	free, n := limit-ownDescriptors, len(c.Replicas)
	return max(1, free-peerDescriptors*n), max(1, free-udpDescriptors*n)
}

// reserve keeps descriptors for the replica itself, in an epoch that begins.
func (o *opening) reserve(c config.Cluster) {
	limit := descriptorLimit()
	if o.peers != nil { // each further address has its own UDP sockets
		limit -= (len(o.peers.sockets) - 1) * udpDescriptors * len(c.Replicas)
	}
	clients, all := room(limit, c)
	if o.peers != nil {
		o.peers.admits.below.Store(int64(all))
	}
	if o.clients != nil {
		o.clients.admits.below.Store(int64(clients))
	}
}

// admitted is how many clients may be connected, and how many more may be about to: as many as are configured, or as
// there are descriptors for.
func admitted(limit int, cfg *config.Config) (conns, handshakes int) {
	n := cfg.Node.Network
	clients, _ := room(limit, cfg.Cluster)
	handshakes = max(1, min(n.ClientHandshake, clients/8))
	return max(1, min(n.ClientConns, clients-2*handshakes)), handshakes // of which twice as many may wait
}

// fewDescriptors says what the replica lacks of descriptors; empty: nothing.
func fewDescriptors(cfg *config.Config) string {
	limit := descriptorLimit()
	if conns, _ := admitted(limit, cfg); conns < cfg.Node.Network.ClientConns {
		return fmt.Sprintf("the limit of %d open files allows only %d client connections, but network.client_conns is %d: "+
			"raise the limit (ulimit -n, or LimitNOFILE= in the systemd unit)", limit, conns, cfg.Node.Network.ClientConns)
	}
	clients, _ := room(limit, cfg.Cluster)
	next, err := unix.FcntlInt(0, unix.F_DUPFD_CLOEXEC, 0)
	if err == nil {
		_ = unix.Close(next)
	}
	if next >= clients || errors.Is(err, unix.EMFILE) {
		return fmt.Sprintf("refusing connections because the process has %d files open and its limit is %d: raise the "+
			"limit (ulimit -n, or LimitNOFILE= in the systemd unit)", next, limit)
	}
	return ""
}
