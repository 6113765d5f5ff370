package hosts

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/rpc/control"
)

const adminAddress = "127.0.0.1:8100"

// alone creates a cluster, and a machine for its first replica.
func alone(t *testing.T) (*cluster, *host) {
	t.Helper()
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	if lacking != "" {
		t.Skip(lacking)
	}
	c, h := newCluster(t), newHost(t, "alone")
	c.Run("init", "--dir", c.Dir).Must()
	return c, h
}

// exports waits until the metrics of the replica on this machine have the given lines.
func (h *host) exports(t *testing.T, lines ...string) {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(_ context.Context, network, address string) (conn net.Conn, err error) {
			err = h.in(func() (err error) {
				conn, err = net.Dial(network, address)
				return err
			})
			return conn, err
		}}}
	wait.For(t, func() error {
		response, err := client.Get("http://" + adminAddress + "/metrics")
		if err != nil {
			return err
		}
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		for _, line := range lines {
			if !strings.Contains(string(text), "\n"+line+"\n") {
				return fmt.Errorf("the metrics lack %s", line)
			}
		}
		return err
	})
}

// TestMemoryLimitFromCgroup runs a replica with made-up cgroup files, which exist only in the tests' mount namespace.
func TestMemoryLimitFromCgroup(t *testing.T) {
	c, h := alone(t)
	const top = "/sys/fs/cgroup"
	if err := unix.Mount("tmpfs", top, "tmpfs", 0, ""); err != nil {
		t.Skipf("cannot mount at %s: %v", top, err)
	}
	defer func() { _ = unix.Unmount(top, unix.MNT_DETACH) }()
	if err := os.Mkdir(top+"/memory", 0o755); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{"/memory.max", "/memory/memory.limit_in_bytes"} {
		if err := os.WriteFile(top+file, []byte("500000000\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for setting, want := range map[string]string{"": "4.5e+08", "700000000": "7e+08", "off": "9.223372036854776e+18"} {
		t.Setenv("GOMEMLIMIT", setting)
		c.run(h, "run", "--dir", c.DirOf(1), "--admin", adminAddress)
		h.exports(t, "go_gc_gomemlimit_bytes "+want, "prime_memory_limit_bytes 5e+08")
		c.stop()
	}
}

// TestConnectionLimitsAreVisible checks the default limits in the metrics, and then fills the control socket.
func TestConnectionLimitsAreVisible(t *testing.T) {
	c, h := alone(t)
	c.run(h, "run", "--dir", c.DirOf(1), "--admin", adminAddress)
	h.exports(t, `prime_connections{kind="clients"} 0`, `prime_connections_limit{kind="readers"} 128`,
		`prime_connections_limit{kind="operators"} 64`, `prime_connections_limit{kind="peer-lookups"} 64`,
		`prime_connections_limit{kind="admin"} 32`, `prime_connections_limit{kind="control"} 64`)
	for range control.MaxClients {
		c.clients = append(c.clients, c.connect(1))
	}
	if _, err := control.Dial(t.Context(), c.DirOf(1)); err == nil {
		t.Fatal("a connection beyond the limit was accepted")
	}
	h.exports(t, `prime_connections{kind="control"} 64`, `prime_connections_refused_total{kind="control"} 1`)
	_ = c.clients[0].Close()
	h.exports(t, `prime_connections{kind="control"} 63`)
	if r := c.Run("status", "--dir", c.DirOf(1)); !strings.Contains(r.Out, "control: 64 of 64, 1 refused") {
		t.Error(r)
	}
}
