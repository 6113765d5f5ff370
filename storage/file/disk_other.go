//go:build !linux

package file

import "github.com/primebft/prime/internal/sys/vfs"

// syncData makes the content of a file durable.
func syncData(f vfs.File) error { return f.Sync() }

// allocate sets the size of a file.
func allocate(f vfs.File, size int64) error { return f.Truncate(size) }

// writeOut does nothing: there is no way to say it.
func writeOut(vfs.File, int64, int64) {}

// evict does nothing: only Linux can drop the cached pages of one file.
func evict(vfs.File, int64, int64) {}

// setDirect does nothing: the system decides.
func setDirect(vfs.File, bool) bool { return false }
