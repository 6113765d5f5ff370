package ipc

import (
	"fmt"
	"path/filepath"
)

// MasterPath returns the socket at which the main thread of Spire's master receives resets, states and updates from
// its other thread. Nothing arrives there while the master waits for a state transfer.
func MasterPath(dir string, id int) string { return filepath.Join(dir, fmt.Sprint("sm_ipc_main", id)) }

// Activity shows whether datagrams are sent to another process's socket. It is not safe for concurrent use.
type Activity interface {
	// Clear forgets earlier datagrams, and reports whether the socket is in use.
	Clear() bool
	// Seen reports whether a datagram was sent since Clear. It is always false on a file system mounted with noatime.
	Seen() bool
}
