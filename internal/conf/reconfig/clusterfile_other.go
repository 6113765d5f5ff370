//go:build !unix || aix || solaris

package reconfig

import (
	"io/fs"
	"os"
	"time"
)

// lockDirectory cannot lock on this system. Replacing a file is still atomic.
func lockDirectory(*os.File, time.Duration) bool { return true }

func copyOwner(*os.File, fs.FileInfo) {}
