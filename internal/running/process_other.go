//go:build !linux

package running

import "os"

// ownError returns standard error for the log.
func ownError() *os.File { return os.Stderr }

// keepMemory does nothing: here the limit of a core's size is enough.
func keepMemory() error { return nil }
