//go:build !linux

package dirlock

import "github.com/primebft/prime/internal/sys/vfs"

// lockers are the processes that hold a lock on a file; here nobody says.
func lockers(vfs.File) (pids []int, known bool) { return nil, false }
