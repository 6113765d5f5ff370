package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

const serviceUser = 4711

func all(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// enterServiceDirectory changes to a new directory of serviceUser.
func enterServiceDirectory(t *testing.T) {
	dir := t.TempDir()
	if os.Geteuid() != 0 || os.Chown(dir, serviceUser, serviceUser) != nil {
		t.Skip("needs root")
	}
	t.Chdir(dir)
}

func wantOwner(t *testing.T, user uint32, paths ...string) {
	t.Helper()
	for _, path := range paths {
		info, err := os.Lstat(path)
		if all(t, err); info.Sys().(*syscall.Stat_t).Uid != user {
			t.Errorf("%s does not belong to user %d", path, user)
		}
	}
}

func userLink(target, path string) error {
	return errors.Join(os.Symlink(target, path), os.Lchown(path, serviceUser, serviceUser))
}

func TestRootKeepsTheOwner(t *testing.T) {
	enterServiceDirectory(t)
	all(t, os.WriteFile("old", []byte("old"), 0o600), os.Mkdir("full", 0o700), os.Mkdir("full/x", 0o700),
		os.Mkdir("sticky", 0o700), os.Chown("sticky", serviceUser, 0), os.Chmod("sticky", 0o777|fs.ModeSticky),
		os.Mkdir("volume", 0o700), os.Chmod("volume", 0o770), os.WriteFile("volume/lock", nil, 0o600),
		os.Chown("volume/lock", serviceUser, 0))
	all(t, MkdirAll("a/b/.", 0o700), userLink("a/b", "link"), WriteFile("link/new", nil, 0o600),
		Symlink("a/b", "made"), Symlink("old", "setting"),
		Rename("link/new", "a/moved"), Link("a/moved", "second"), Chmod("second", 0o640), WriteFile("old", nil, 0o600),
		WriteFile("sticky/new", nil, 0o600), WriteFile("volume/new", nil, 0o600), WriteFile("full/new", nil, 0o600))
	socket, err := net.Listen("unix", "socket")
	all(t, err)
	defer socket.Close()
	for _, path := range []string{"socket", "old", "full"} {
		Give(path)
	}
	wantOwner(t, serviceUser, "a", "a/b", "a/moved", "socket", "volume/new", "made")
	wantOwner(t, 0, "old", "full", "full/new", "sticky/new", "setting")
	if text, err := ReadFile("old"); err != nil || len(text) > 0 {
		t.Errorf("the file was not truncated: %q, %v", text, err)
	}
	if err := Remove("a"); !errors.Is(err, syscall.ENOTEMPTY) || !strings.HasPrefix(err.Error(), "remove a: ") {
		t.Errorf("removing a directory with content: %v", err)
	}
	all(t, RemoveAll("a"), RemoveAll("a/b/c"))
}

func TestRootDistrustsLinks(t *testing.T) {
	outside := t.TempDir()
	secret, public := filepath.Join(outside, "secret"), filepath.Join(outside, "public")
	enterServiceDirectory(t)
	all(t, os.Chmod(outside, 0o755), os.WriteFile(secret, []byte("secret"), 0o600), os.WriteFile(public, nil, 0o644),
		userLink(outside, "dir"), userLink(secret, "soft"), userLink(outside+"/new", "dangling"), os.Link(secret, "hard"),
		os.Symlink(outside, "own"), os.WriteFile("file", nil, 0o600), os.Symlink(secret, "renamed"))
	if _, err := ReadFile("dir/public"); err == nil {
		t.Error("a link leads through a directory that its owner cannot enter")
	}
	all(t, os.Chmod(filepath.Dir(outside), 0o755))
	_, read := ReadFile("soft")
	for i, err := range []error{read, WriteFile("soft", nil, 0o600), WriteFile("hard", nil, 0o600),
		WriteFile("dangling", nil, 0o600), WriteFile("dir/new", nil, 0o600), WriteFile("dir/public", nil, 0o600),
		Mkdir("dir/new", 0o700), Symlink("x", "dir/new"), Link("file", "dir/new"), Rename("file", "dir/secret"),
		Rename("dir/secret", "taken"), Remove("dir/secret"), RemoveAll("dir/secret"), Chmod("soft", 0o644),
		Chmod("hard", 0o644), Chmod("dir/secret", 0o644), WriteFile("renamed", nil, 0o600)} {
		if err == nil {
			t.Errorf("call %d has followed a link", i)
		}
	}
	entries, _ := os.ReadDir(outside)
	if info, err := os.Stat(secret); err != nil || info.Size() != 6 || info.Mode() != 0o600 || len(entries) != 2 {
		t.Errorf("root's files have changed: %v, %v, %v", info, entries, err)
	}
	_, read = ReadFile("dir/public")
	_, setting := ReadFile("renamed")
	all(t, read, setting, WriteFile("own/new", nil, 0o600))
	wantOwner(t, 0, secret, "own/new")
}

// A container may leave root the right to give a file away, but not the rights to use it afterwards.
func TestRootWithFewCapabilities(t *testing.T) {
	for _, lacks := range []uint32{unix.CAP_DAC_OVERRIDE, unix.CAP_FOWNER, unix.CAP_CHOWN} {
		t.Run(fmt.Sprint(lacks), func(t *testing.T) {
			enterServiceDirectory(t)
			runtime.LockOSThread() // the thread ends with the test
			header, sets := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
			all(t, os.Chmod(".", 0o777), unix.Capget(&header, &sets[0]))
			sets[0].Effective &^= 1 << lacks
			all(t, unix.Capset(&header, &sets[0]), Mkdir("a", 0o700), WriteFile("a/b", nil, 0o600), Chmod("a", 0o750))
		})
	}
}

func TestPermissionErrorNamesTheOwner(t *testing.T) {
	enterServiceDirectory(t)
	all(t, os.WriteFile("lock", nil, 0o600), os.Chown("lock", serviceUser+1, 0))
	runtime.LockOSThread() // the thread ends with the test
	all(t, unix.Setfsuid(serviceUser))
	defer unix.Setfsuid(0)
	_, err := Open("lock")
	if !errors.Is(err, fs.ErrPermission) || !errors.Is(err, ErrOwner) || !strings.Contains(err.Error(), "user 4712") {
		t.Errorf("got %v", err)
	}
}
