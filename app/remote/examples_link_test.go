//go:build unix

package remote

import (
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestExamplesFollowOnlyPrivateLinks runs the examples at a link into a directory that other users may control.
func TestExamplesFollowOnlyPrivateLinks(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	examples := map[string]string{"python3": "python/prime_application.py", "node": "node/prime_application.js"}
	for name, change := range map[string]func(dir, link string) error{
		"private": func(_, _ string) error { return nil },
		"mode":    func(dir, _ string) error { return os.Chmod(dir, 0o777) },
		"owner":   func(dir, _ string) error { return os.Chown(dir, 54321, -1) },
		"linked directory": func(dir, _ string) error {
			return errors.Join(os.Rename(dir, dir+"2"), os.Symlink(dir+"2", dir))
		},
		"second link": func(dir, link string) error {
			return errors.Join(os.Chmod(dir, 0o777), os.Rename(link, link+"2"), os.Symlink(link+"2", link))
		},
	} {
		for interpreter, file := range examples {
			t.Run(interpreter+"/"+name, func(t *testing.T) {
				if _, err := exec.LookPath(interpreter); err != nil {
					t.Skip(err)
				}
				if name == "owner" && os.Geteuid() != 0 {
					t.Skip("only root can change the owner of a directory")
				}
				out, attached := runAtLink(t, change, interpreter, "../../examples/"+file)
				if refused := strings.Contains(out, "mode 0700"); attached == refused || attached != (name == "private") {
					t.Errorf("attached: %v; output: %s", attached, out)
				}
			})
		}
	}
}

// TestExamplesCheckAncestors changes the directory above the socket's.
func TestExamplesCheckAncestors(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	examples := map[string]string{"python3": "python/prime_application.py", "node": "node/prime_application.js"}
	for mode, want := range map[os.FileMode]bool{0o777: false, 0o777 | os.ModeSticky: true, 0o775: true} {
		for interpreter, file := range examples {
			t.Run(interpreter+"/"+mode.String(), func(t *testing.T) {
				if _, err := exec.LookPath(interpreter); err != nil {
					t.Skip(err)
				}
				change := func(dir, _ string) error { return os.Chmod(filepath.Dir(dir), mode) }
				out, attached := runAtLink(t, change, interpreter, "../../examples/"+file)
				if attached != want || strings.Contains(out, "another user could replace") == want {
					t.Errorf("attached: %v; output: %s", attached, out)
				}
			})
		}
	}
}

// runAtLink runs an example at a link to a socket that closes its first connection.
// It returns the output, and whether the example connected.
func runAtLink(t *testing.T, change func(dir, link string) error, interpreter, file string) (string, bool) {
	root, err := os.MkdirTemp("", "link") // t.TempDir can be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(root)
	dir, link := filepath.Join(root, "d"), filepath.Join(root, "app.sock")
	made := os.Mkdir(dir, 0o700)
	l, err := net.Listen("unix", filepath.Join(dir, "s"))
	if err := errors.Join(made, err, os.Symlink(filepath.Join(dir, "s"), link), change(dir, link)); err != nil {
		t.Fatal(err)
	}
	accepted := make(chan bool)
	go func() {
		c, err := l.Accept()
		if err == nil {
			_, _ = io.ReadFull(c, make([]byte, 4))
			_ = c.Close()
		}
		accepted <- err == nil
	}()
	output, err := exec.CommandContext(t.Context(), interpreter, file, link).CombinedOutput()
	if err == nil {
		t.Error("the example exited with 0")
	}
	_ = l.Close()
	return string(output), <-accepted
}
