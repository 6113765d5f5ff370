package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
)

// TestOperators: whoever watches a cluster sees that a replica is ready, and that it is not when too many others are
// gone.
func TestOperators(t *testing.T) {
	c := newCluster(t)
	usual := func(i int) string { return fmt.Sprintf("127.0.0.1:%d", c.BasePort+2*(i-1)+1000) }
	own := fmt.Sprintf("127.0.0.1:%d", proctest.Ports(t, 1))
	taken, err := net.Listen("tcp", usual(3))
	if err != nil {
		t.Skipf("another program has the port that r3 is to find taken: %v", err)
	}
	defer taken.Close()
	refuse(t, 1, []string{"run", "--dir", c.DirOf(3), "--admin", usual(3)}, "cannot serve metrics", "admin.listen")
	refuse(t, 2, []string{"run", "--dir", c.DirOf(3), "--admin", "nowhere"}, "--admin", `"off"`)

	c.Spawn(1, "--admin", own)
	c.Spawn(4, "--admin", "off")
	c.Start(2, 3) // r3 does without
	c.WaitReady(c.IDs...)
	awaitPage(t, own, "/readyz", http.StatusOK, "ok")
	awaitPage(t, own, "/metrics", http.StatusOK, "\nprime_connected_replicas 4\n")
	awaitPage(t, usual(2), "/", http.StatusOK, "<h1>r2 is")
	if l, err := net.Listen("tcp", usual(4)); err == nil {
		l.Close()
	} else {
		t.Errorf("r4 was to serve nobody: %v", err)
	}
	c.Kill(3, 4)
	awaitPage(t, own, "/readyz", http.StatusServiceUnavailable, "connected to 2 replicas, itself included, and needs 3")
	awaitPage(t, own, "/healthz", http.StatusOK, "ok")
}

// A replica of a cluster on one machine uses a quarter of the CPUs, unless GOMAXPROCS says otherwise.
//
//make:test-programs
func TestLocalReplicasShareCPUs(t *testing.T) {
	if os.Getenv("GOMAXPROCS") != "" {
		t.Skip("GOMAXPROCS hides the number of available CPUs")
	}
	c := newCluster(t)
	expect := func(id, cpus int) {
		admin := fmt.Sprintf("127.0.0.1:%d", proctest.Ports(t, 1))
		c.Spawn(id, "--admin", admin).WaitText(admin)
		awaitPage(t, admin, "/metrics", http.StatusOK, fmt.Sprintf("\ngo_sched_gomaxprocs_threads %d\n", cpus))
	}
	expect(1, (runtime.GOMAXPROCS(0)+3)/4)
	t.Setenv("GOMAXPROCS", "7")
	expect(2, 7)
}

// awaitPage asks for a page until it is as it should be.
func awaitPage(t *testing.T, at, path string, code int, text string) {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: patience}
	wait.For(t, func() error {
		answer, err := client.Get("http://" + at + path)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(answer.Body)
		answer.Body.Close()
		if err != nil {
			t.Fatal(err)
		}
		if answer.StatusCode == code && strings.Contains(string(body), text) {
			return nil
		}
		return fmt.Errorf("%s%s does not become %d %q: %s", at, path, code, text, body)
	})
}
