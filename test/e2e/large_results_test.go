package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/lab/proctest"
)

// TestExamplesWithLargeResults runs the example applications, also as users have copied them from release 9. Only the
// first statement of query is added, which apply also calls: a payload that is a number returns that many bytes.
func TestExamplesWithLargeResults(t *testing.T) {
	long(t)
	for _, l := range []struct{ interpreter, file, method, statement string }{
		{"python3", "python/prime_application.py", "def query(self, payload):", "\n        return b'x' * int(payload)"},
		{"node", "node/prime_application.js", "  query(payload) {", `return Buffer.alloc(Number(String(payload)), "x");`},
	} {
		for name, commit := range map[string]string{"current": "", "release9": "8da2d641"} {
			t.Run(l.interpreter+"-"+name, func(t *testing.T) {
				if _, err := exec.LookPath(l.interpreter); err != nil {
					t.Skip(err)
				}
				source := strings.Replace(exampleAt(t, commit, l.file), l.method, l.method+l.statement, 1)
				script := filepath.Join(t.TempDir(), filepath.Base(l.file))
				if err := os.WriteFile(script, []byte(source), 0o600); err != nil {
					t.Fatal(err)
				}
				var flags []string
				if commit != "" {
					flags = []string{replicasSubmit} // covers prime submit at the control socket
				}
				checkLargeResults(t, language{interpreter: l.interpreter}, script, flags)
			})
		}
	}
}

// exampleAt returns the source of an example in a commit, or in the working tree if commit is empty.
func exampleAt(t *testing.T, commit, file string) string {
	source, err := os.ReadFile(filepath.Join("..", "..", "examples", file))
	if commit != "" {
		if err := exec.Command("git", "cat-file", "-e", commit).Run(); err != nil {
			t.Skipf("commit %s is not in this copy of the repository; run git fetch --unshallow", commit)
		}
		source, err = exec.Command("git", "show", commit+":examples/"+file).Output()
	}
	if err != nil {
		t.Fatal(err)
	}
	return string(source)
}

func checkLargeResults(t *testing.T, l language, script string, flags []string) {
	s := &proxyService{cluster: newCluster(t, append(flags, "--f", "0")...), language: l}
	s.Set("kind", `"socket"`)
	socket := filepath.Join(s.DirOf(1), "app.sock")
	start := func() *proctest.Process {
		defer proctest.WaitReady(s.Spawn(1))
		return s.script(script, socket)
	}
	application := start()
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	conn, err := client.Dial(ctx, s.clientConfig())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	submit := func(count, size int, want error) {
		t.Helper()
		for range count {
			r, err := conn.Submit(ctx, fmt.Append(nil, size))
			if !errors.Is(err, want) || err == nil && !bytes.Equal(r.Value, bytes.Repeat([]byte("x"), size)) {
				t.Fatalf("%d of %d bytes, error %v; want %v", len(r.Value), size, err, want)
			}
		}
	}
	submit(400, 64<<10, nil)
	submit(20, 1<<20, nil)
	for _, size := range []int{1<<20 + 1, 17 << 20} {
		submit(1, size, client.ErrResultLost)
		_, err := conn.Query(ctx, fmt.Append(nil, size))
		if !errors.Is(err, client.ErrAnswerTooLarge) {
			t.Fatalf("an answer of %d bytes: %v", size, err)
		}
	}
	r := prime(t, nil, "submit", "--dir", s.submitDir(1), "--json", "1048577")
	if r.Code != 0 || !strings.Contains(r.Out, `"outcome":"executed"`) || strings.Contains(r.Out, `"seq":0`) {
		t.Fatalf("prime submit: exit %d, %.100q, %s", r.Code, r.Out, r.Err)
	}
	application.Kill()
	s.script(script, socket)
	submit(1, 1, nil)
	s.Procs[1].Kill()
	start()
	submit(1, 2, nil)
}
