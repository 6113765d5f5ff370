//go:build !unix || aix || solaris

package reconfig

import (
	"io/fs"
	"time"

	"github.com/primebft/prime/internal/sys/vfs"
)

// lockDirectory cannot lock on this system. Replacing a file is still atomic.
func lockDirectory(vfs.File, time.Duration) bool { return true }

func copyOwner(vfs.File, fs.FileInfo) {}
