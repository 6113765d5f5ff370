package unixsock

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/sys/vfs"
)

// TestAncestors changes a/b/c, or puts a link on the way to it, after a server has started there.
func TestAncestors(t *testing.T) {
	const other = 54321
	mode := func(mode fs.FileMode) func() error { return func() error { return os.Chmod("a", mode) } }
	link := func(mode fs.FileMode, target string) func() error {
		return func() error { return errors.Join(os.Chmod("links", mode), os.Symlink(target, "links/l")) }
	}
	for name, test := range map[string]struct {
		change       func() error
		dir, refusal string
		root         bool
	}{
		"private":        {change: mode(0o755), dir: "a/b/c"},
		"group":          {change: mode(0o775 | fs.ModeSetgid), dir: "a/b/c"},
		"sticky":         {change: mode(0o777 | fs.ModeSticky), dir: "a/b/c"},
		"shared":         {change: mode(0o777), dir: "a/b/c", refusal: "chmod o-w"},
		"link":           {change: link(0o755, "../a/./b"), dir: "links/l/c"},
		"link in shared": {change: link(0o777, "../a/b"), dir: "links/l/c", refusal: "chmod o-w"},
		"link to shared": {change: func() error { return errors.Join(link(0o755, "../a/b/c")(), mode(0o777)()) },
			dir: "links/l", refusal: "chmod o-w"},
		"foreign": {change: func() error { return os.Chown("a", other, -1) },
			dir: "a/b/c", refusal: "belongs to user 54321", root: true},
		"foreign link in sticky": {change: func() error {
			return errors.Join(link(0o777|fs.ModeSticky, "../a/b")(), os.Lchown("links/l", other, -1))
		}, dir: "links/l/c", refusal: "belongs to user 54321", root: true},
	} {
		t.Run(name, func(t *testing.T) {
			if test.root && os.Geteuid() != 0 {
				t.Skip("only root can change the owner of a directory")
			}
			t.Chdir(t.TempDir())
			if err := errors.Join(os.MkdirAll("a/b/c", 0o700), os.Mkdir("links", 0o700)); err != nil {
				t.Fatal(err)
			}
			running, err := Listen("a/b/c", "s")
			if err = errors.Join(err, test.change()); err != nil {
				t.Fatal(err)
			}
			defer running.Close()
			conn, dialed := Dial(t.Context(), test.dir, "s")
			if dialed == nil {
				defer conn.Close()
			}
			second, listened := Listen(test.dir, "second")
			if listened == nil {
				defer second.Close()
			}
			abs, _ := filepath.Abs(test.dir)
			for i, err := range []error{dialed, listened, Check(test.dir, "s"), CheckDirectory(abs, ""),
				CheckDirectory(test.dir, test.dir)} {
				if (err == nil) != (test.refusal == "") || err != nil && !strings.Contains(err.Error(), test.refusal) {
					t.Errorf("call %d: %v", i, err)
				}
			}
		})
	}
}

// unmappedRoot shows the files of root as a user namespace does that has no ID for root.
type unmappedRoot struct{ vfs.OS }

func (u unmappedRoot) Lstat(path string) (fs.FileInfo, error) {
	info, err := u.OS.Lstat(path)
	if err == nil && owner(info) == 0 {
		info.Sys().(*syscall.Stat_t).Uid = 65534
	}
	return info, err
}

func TestAncestorsInAUserNamespace(t *testing.T) {
	dir := t.TempDir()
	defer vfs.Mount("/", unmappedRoot{})()
	if err := CheckAncestors(dir); err != nil {
		t.Error(err)
	}
}
