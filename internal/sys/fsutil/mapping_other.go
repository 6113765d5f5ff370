//go:build !linux

package fsutil

import "os"

// dropCache does nothing: only Linux can drop one file's cached pages.
func dropCache(*os.File) {}
