//go:build !linux

package dirlock

import "os"

// born is when a file was made; 0 is that nobody says.
func born(*os.File) int64 { return 0 }
