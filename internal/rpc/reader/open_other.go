//go:build !linux

package reader

// mayBeOpen is always true: only Linux tells whether another process has a file open.
func mayBeOpen(string) bool { return true }
