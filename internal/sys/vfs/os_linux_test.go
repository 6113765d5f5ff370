package vfs

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestFreeSpaceOnVirtiofs(t *testing.T) {
	if got := BlockBytes(&unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096}); got != 4096 {
		t.Errorf("blocks count as %d bytes, want 4096", got)
	}
}
