package unixsock

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// TestSocketBelowAVolume mounts a directory as Kubernetes mounts an emptyDir, in a namespace of the test's thread.
func TestSocketBelowAVolume(t *testing.T) {
	volume := t.TempDir()
	dir := filepath.Join(volume, "private")
	if err := os.Mkdir(dir, 0o700); err != nil || os.Chmod(volume, 0o777) != nil || CheckAncestors(dir) == nil {
		t.Fatalf("a directory below a shared one is accepted: %v", err)
	}
	runtime.LockOSThread() // the thread ends with the test
	if unix.Unshare(unix.CLONE_NEWNS) != nil || unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "") != nil ||
		unix.Mount(volume, volume, "", unix.MS_BIND, "") != nil {
		t.Skip("needs the right to mount")
	}
	defer unix.Unmount(volume, 0)
	if err := CheckDirectory(dir, ""); err != nil {
		t.Error(err)
	}
}
