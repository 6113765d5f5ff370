package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func command(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	return exec.Command(program(t, "prime"), args...)
}

// keyFile finds the one file with key in its name.
func keyFile(t *testing.T, folder string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(folder, "*key*"))
	if err != nil || len(found) != 1 {
		t.Fatalf("%v, %v", found, err)
	}
	return found[0]
}

// TestStartsThatAreRefused: one clear line, the right code, and a folder that starts once the fault is gone.
func TestStartsThatAreRefused(t *testing.T) {
	c := newCluster(t)
	run := []string{"run", "--dir", c.DirOf(1)}
	refuse(t, 2, []string{"run", "--dir", filepath.Join(c.Dir, "r9")}, "r9")
	refuse(t, 2, []string{"submit", "--dir", filepath.Join(c.Dir, "r9"), "x"}, "r9")

	key := keyFile(t, c.DirOf(1))
	if err := os.Chmod(key, 0o644); err != nil {
		t.Fatal(err)
	}
	refuse(t, 2, run, filepath.Base(key), "chmod")
	if err := os.Chmod(key, 0o600); err != nil {
		t.Fatal(err)
	}

	mine, err := os.ReadFile(key)
	if err != nil {
		t.Fatal(err)
	}
	other, err := os.ReadFile(keyFile(t, c.DirOf(2)))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(key, other, 0o600); err != nil {
		t.Fatal(err)
	}
	refuse(t, 2, run, "key")
	if err := os.WriteFile(key, mine, 0o600); err != nil {
		t.Fatal(err)
	}

	for port := c.BasePort; port < c.BasePort+2; port++ { // for peers, and for clients
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err != nil {
			t.Fatal(err)
		}
		refuse(t, 1, run, fmt.Sprint(port), "listen_")
		_ = l.Close()
	}

	control := filepath.Join(c.DirOf(1), "control.sock")
	if err := os.WriteFile(control, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	refuse(t, 1, run, "control.sock", "neither a socket nor a link")
	if err := os.Remove(control); err != nil {
		t.Fatal(err)
	}

	c.Start(1, 2, 3) // none of this has used the folder up
	must(t, "submit", "--dir", c.Dir, "x")
}

// TestApplicationSocket runs the example application as a process: it is killed and comes back, a second one is refused, and
// the replica ends with and without it.
func TestApplicationSocket(t *testing.T) {
	c := newCluster(t, replicasSubmit)
	c.SetIn(filepath.Join(c.Dir, "r[12]"), "kind", `"socket"`)
	c.Start(1, 2, 3, 4)
	socket, state := filepath.Join(c.DirOf(1), "app.sock"), filepath.Join(c.Dir, "words.json")
	application := spawn(t, "app-socket", socket, state)
	c.countWord(1, "1")
	c.countWord(1, "2")
	second := spawn(t, "app-socket", socket, state+"2")
	if code := second.WaitExit(); code != 1 || !strings.Contains(second.Output(), "another process") {
		t.Errorf("a second application: exit %d: %s", code, second.Output())
	}
	c.countWord(1, "3")
	application.Kill()
	// r3 still orders, but withholds the result of echo, which no quorum runs.
	r := prime(t, nil, "submit", "--dir", c.DirOf(3), "--result", "without it, the others go on")
	if r.Out != "" || !strings.Contains(r.Err, "executed") {
		t.Errorf("submit at r3: %v", r)
	}
	application = spawn(t, "app-socket", socket, state)
	c.countWord(1, "4")
	c.Stop(1)
	c.Stop(2) // its application never attached
	if code := application.WaitExit(); code != 0 {
		t.Errorf("the application, when its replica stopped: exit %d: %s", code, application.Output())
	}
}
