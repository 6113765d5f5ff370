package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
)

// socketProxy is a proxy process and a client of its socket.
type socketProxy struct {
	*proctest.Process
	t    *testing.T
	http http.Client
}

// spawnProxy returns when the proxy listens.
func (c *cluster) spawnProxy(flag string) *socketProxy {
	socket := filepath.Join(c.t.TempDir(), "s")
	p := &socketProxy{t: c.t, Process: spawn(c.t, "prime", "proxy", "--dir", c.Dir, "--socket", socket,
		"--key", c.ClientKey(), flag)}
	p.http.Transport = &http.Transport{DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", socket) }}
	p.WaitText("serving the HTTP API")
	return p
}

// post submits an update, and expects a status and a part of the response.
func (p *socketProxy) post(payload io.Reader, status int, part string) {
	p.t.Helper()
	r, err := p.http.Post("http://localhost/v1/updates", "", payload)
	if err != nil {
		p.t.Fatal(err)
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil || r.StatusCode != status || !strings.Contains(string(body), part) {
		p.t.Fatalf("status %d with %q (%v), want %d with %q", r.StatusCode, body, err, status, part)
	}
}

// awaitHome submits updates until a whole series goes through one replica. On a busy machine, a proxy can leave its
// home for a while.
func (c *cluster) awaitHome(p *socketProxy, home int) {
	c.t.Helper()
	const series = 10
	wait.Within(c.t, patience, func() error {
		before := c.status(home).Counters.Submitted
		for range series {
			p.post(strings.NewReader("hello"), http.StatusOK, "hello")
		}
		if got := c.status(home).Counters.Submitted - before; got < series {
			return fmt.Errorf("r%d got %d of %d updates", home, got, series)
		}
		return nil
	})
}

// TestProxyHome gives one key each home in turn, and keeps the last through a reconfiguration.
func TestProxyHome(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.Start(1, 2, 3, 4)
	for home := 1; home <= 3; home++ {
		p := c.spawnProxy(fmt.Sprint("--home=", home))
		c.awaitHome(p, home)
		p.Kill()
	}
	p := c.spawnProxy("--home=4")
	c.awaitHome(p, 4)
	c.Change(c.Dir, "limits.sessions=20000").Must()
	c.WaitEpoch(2, 4)
	c.awaitHome(p, 4)
	p.Kill()

	p = c.spawnProxy("--home=5") // as after the removal of r5
	p.post(strings.NewReader("hello"), http.StatusOK, "hello")
	if !strings.Contains(p.Output(), "--home=5 is not a replica") {
		t.Errorf("no warning of the unknown home:\n%s", p.Output())
	}
}

// TestProxyStartWait sends a body that never arrives, so a 503 shows that the proxy has waited for nothing.
func TestProxyStartWait(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	p := c.spawnProxy("--start-wait=0")
	body, sender := io.Pipe()
	defer sender.Close()
	p.post(body, http.StatusServiceUnavailable, `"executed":"no"`)
	c.Start(1, 2, 3, 4)
	p.WaitLine("ready")
	p.post(strings.NewReader("hello"), http.StatusOK, "hello")
}

func TestProxyRefusesWrongFlags(t *testing.T) {
	t.Parallel()
	c := blankCluster(t).create()
	for flag, remedy := range map[string]string{
		"--home=5": "from 1 to 4", "--home=-1": "from 1 to 4", "--start-wait=-1s": "use 0",
	} {
		refuse(t, 2, []string{"proxy", "--dir", c.Dir, "--key", c.ClientKey(),
			"--socket", filepath.Join(c.Dir, "s"), flag}, flag, remedy)
	}
}
