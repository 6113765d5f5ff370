//go:build !linux

package dirlock

import "os"

// lockers are the processes that hold a lock on a file; here nobody says.
func lockers(*os.File) (pids []int, known bool) { return nil, false }
