package releases

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
)

// TestPythonClient: an independent implementation of the client protocol submits signed updates to a new cluster, also
// after a replica has stopped. Package client tests its unsigned updates.
func TestPythonClient(t *testing.T) {
	today.source(t) // skips under -short
	interpreter, err := exec.LookPath("python3")
	if err != nil {
		t.Skip("python3 is not here")
	}
	if exec.Command(interpreter, "-c", "import cryptography, ssl, tomllib; assert ssl.HAS_TLSv1_3").Run() != nil {
		t.Skip("python3 lacks TLS 1.3, tomllib or the package cryptography")
	}
	c := newCluster(t, today)
	c.application("echo")
	c.start(today, c.IDs...)
	cert, key := filepath.Join(c.Dir, "client.crt"), filepath.Join(c.Dir, "client.key")
	certify := exec.Command("openssl", "req", "-x509", "-key", key, "-out", cert, "-days", "1", "-subj", "/CN=client")
	proctest.Run(t, certify).Must()
	submit := func(texts ...string) string {
		args := append([]string{"testdata/python/prime_client.py", "--config", filepath.Join(c.Dir, "cluster.toml"),
			"--cert", cert, "--key", key}, texts...)
		return proctest.Run(t, exec.Command(interpreter, args...)).Must()
	}
	if out := submit("hello", "world"); !strings.Contains(out, "hello") || !strings.Contains(out, "world") {
		t.Errorf("the echo application's results are missing:\n%s", out)
	}
	c.Stop(4)
	if out := submit("once more"); !strings.Contains(out, "once more") {
		t.Errorf("the result is missing:\n%s", out)
	}
}

// TestProxyClient: the latest release's Python client, which users have copied, works with today's proxy and a new
// cluster.
func TestProxyClient(t *testing.T) {
	script := filepath.Join(latest.source(t), "examples", "python", "proxy_client.py")
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("python3 is not here")
	}
	c := newCluster(t, today)
	c.application("echo")
	c.start(today, c.IDs...)
	socket := filepath.Join(t.TempDir(), "s")
	proxy := spawn(t, today.program(t, "prime"), "proxy", "--dir", c.Dir, "--socket", socket, "--key", c.ClientKey())
	proxy.WaitLine("ready")
	for _, verb := range []string{"submit", "query"} {
		client := spawn(t, "python3", script, verb, socket)
		fmt.Fprintln(client.Stdin, "hello")
		client.WaitLine("hello")
	}
}
