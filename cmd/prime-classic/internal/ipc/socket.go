package ipc

import (
	"errors"
	"fmt"
	"path/filepath"
)

// ErrOtherUser means that a socket or a datagram belongs to neither this process's user nor root.
var ErrOtherUser = errors.New("run the daemon and its application as the same user")

// DaemonPath returns the socket at which a daemon receives updates.
func DaemonPath(dir string, id int) string {
	return filepath.Join(dir, fmt.Sprint("prime_replica", id))
}

// ApplicationPath returns the socket at which a daemon's application receives deliveries.
func ApplicationPath(dir string, id int) string {
	return filepath.Join(dir, fmt.Sprint("prime_client", id))
}

// Sender sends datagrams to one socket. It does not follow the path to a later socket.
type Sender interface {
	// Write sends a datagram, and blocks while the receiver's queue is full.
	Write(datagram []byte) (int, error)
	// Unread returns the memory, in bytes, that this sender's datagrams occupy in the receiver's queue.
	Unread() int
	// Replaced reports whether another socket of a trusted user has taken the path.
	Replaced() bool
	// Ended reports whether the receiver has closed its socket.
	Ended() bool
	// Close also interrupts Write.
	Close() error
}
