package fsutil_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/internal/sys/fsutil"
)

// TestMounted: a file that is mounted alone is replaced by another one beside it, until somebody gives the mounted one
// another text, or it can be replaced.
func TestMounted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path, mounted := filepath.Join(dir, "cluster.toml"), filepath.Join(t.TempDir(), "mounted.toml")
	write := func(path, text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	read := func() string {
		t.Helper()
		text, err := fsutil.Read(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	write(path, "")
	write(mounted, "epoch 1")
	if err := unix.Mount(mounted, path, "", unix.MS_BIND, ""); err != nil {
		t.Skip("a file can be mounted by root only, who may: ", err)
	}
	defer func() { _ = unix.Unmount(path, unix.MNT_DETACH) }()
	for _, next := range []string{"epoch 2", "epoch 3"} {
		if err := fsutil.Replace(path, []byte(next)); err != nil || read() != next {
			t.Fatalf("%q, %v", read(), err)
		}
	}
	if other, ok := fsutil.Instead(path); !ok || !strings.HasPrefix(other, path+".instead-of-") {
		t.Errorf("it is not known that %s stands in", other)
	}
	write(mounted, "the operator's")
	if _, ok := fsutil.Instead(path); ok || read() != "the operator's" {
		t.Errorf("the operator's text does not count: %q", read())
	}
	if err := fsutil.Replace(path, []byte("epoch 4")); err != nil || read() != "epoch 4" {
		t.Errorf("%q, %v", read(), err)
	}
	if err := unix.Unmount(path, unix.MNT_DETACH); err != nil {
		t.Fatal(err)
	}
	if err := fsutil.Replace(path, []byte("epoch 5")); err != nil || read() != "epoch 5" {
		t.Errorf("%q, %v", read(), err)
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) != 1 {
		t.Errorf("left behind: %v, %v", files, err)
	}
}

// TestBindMountIsRecognized runs itself again in its own user and mount namespaces. It is not parallel, because
// the child would hold the file locks of other tests between fork and exec.
func TestBindMountIsRecognized(t *testing.T) {
	const variable = "PRIME_TEST_MOUNT_POINT"
	dir := os.Getenv(variable)
	if dir == "" {
		cmd := exec.Command(os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), variable+"="+t.TempDir())
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER | unix.CLONE_NEWNS,
			UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}}
		if out, err := cmd.CombinedOutput(); errors.As(err, new(*exec.ExitError)) {
			t.Fatalf("%s", out)
		} else if err != nil || strings.Contains(string(out), "--- SKIP") {
			t.Skipf("cannot mount in a user namespace: %v\n%s", err, out)
		}
		return
	}
	if mounted, err := fsutil.Mounted(dir); mounted || err != nil {
		t.Fatalf("a plain directory: %t, %v", mounted, err)
	}
	if err := unix.Mount(dir, dir, "", unix.MS_BIND, ""); err != nil {
		t.Skip(err)
	}
	if mounted, err := fsutil.Mounted(dir); !mounted || err != nil {
		t.Errorf("a bind mount: %t, %v", mounted, err)
	}
}
