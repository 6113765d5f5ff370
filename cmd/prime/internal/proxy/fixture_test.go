package proxy

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vnet"
	"github.com/primebft/prime/primetest"
)

const testToken = "0123456789abcdef"

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// counter counts the updates "add", answers the query "get", and echoes other payloads. One that is a
// duration takes that long.
type counter struct{ count int }

func (c *counter) Deliver(batch []app.Record) (results [][]byte) {
	for _, r := range batch {
		result := string(r.Payload)
		if cost, err := time.ParseDuration(result); err == nil {
			vtime.Elapse(cost)
		}
		if result == "add" {
			c.count++
		}
		if result == "add" || result == "get" {
			result = strconv.Itoa(c.count)
		}
		results = append(results, []byte(result))
	}
	return results
}

func (c *counter) Query(payload []byte) ([]byte, bool) {
	if string(payload) == "panic" {
		panic("a mistake")
	}
	return []byte(strconv.Itoa(c.count)), string(payload) == "get"
}

// fixture is a cluster in virtual time, and the settings for its proxies.
type fixture struct {
	*primetest.Cluster[*counter]
	t      *testing.T
	config client.Config
	spec   specification
}

func run(t *testing.T, rules int, test func(*testing.T, *fixture)) {
	runOn(t, vtime.NewNetwork(), rules, test)
}

func runOn(t *testing.T, network vnet.Network, rules int, test func(*testing.T, *fixture)) {
	vtime.TestOn(t, network, func(t *testing.T) {
		key := client.NewKey()
		c := primetest.New(t, func(int, string) (*counter, error) { return &counter{}, nil },
			primetest.WithConfig(func(c *config.Cluster, _ *config.Node) {
				public := [32]byte(key.Public().(ed25519.PublicKey))
				c.Rules, c.Clients = rules, append(c.Clients, public)
			}))
		test(t, &fixture{c, t, client.FromCluster(c.Config(), key), readSpecification(t)})
	})
}

// caller sends requests to one proxy, and compares each response with the OpenAPI file.
type caller struct {
	*fixture
	proxy   *Proxy
	address string
	http    *http.Transport
	stop    func()
}

func (f *fixture) startUnconnected() *caller { return f.startWithWait(30 * time.Second) }

func (f *fixture) startWithWait(startWait time.Duration) *caller {
	p, err := New(f.config, testToken, startWait)
	check(f.t, err)
	l, err := vnet.Listen("tcp", "127.0.0.1:0")
	check(f.t, err)
	ctx, cancel := context.WithCancel(f.t.Context())
	served := make(chan error)
	go func() { served <- p.Serve(ctx, l, slog.New(slog.DiscardHandler)) }()
	c := &caller{fixture: f, proxy: p, address: l.Addr().String(), http: &http.Transport{
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return vnet.Dial(ctx, nil, network, address)
		}}}
	c.stop = sync.OnceFunc(func() {
		cancel()
		check(f.t, <-served)
		c.http.CloseIdleConnections()
	})
	f.t.Cleanup(c.stop)
	return c
}

func (f *fixture) start() *caller {
	c := f.startUnconnected()
	check(f.t, c.proxy.Connect(f.t.Context()))
	return c
}

// send sends a request such as "POST /v1/updates". header has pairs of names and values.
func (c *caller) send(request, body string, header ...string) (status int, response string) {
	c.t.Helper()
	method, target, _ := strings.Cut(request, " ")
	req, err := http.NewRequest(method, "http://"+c.address+target, strings.NewReader(body))
	check(c.t, err)
	req.Header.Set("Authorization", "Bearer "+testToken)
	for ; len(header) > 0; header = header[2:] {
		req.Header.Set(header[0], header[1])
	}
	req.TransferEncoding = req.Header["Transfer-Encoding"]
	r, err := c.http.RoundTrip(req)
	check(c.t, err)
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	check(c.t, err)
	c.spec.checkResponse(c.t, r, text)
	return r.StatusCode, string(text)
}

func (c *caller) ok(request, body string, header ...string) string {
	c.t.Helper()
	status, response := c.send(request, body, header...)
	if status != http.StatusOK {
		c.t.Errorf("%s: status %d: %s", request, status, response)
	}
	return response
}

func (c *caller) want(result, request, body string, header ...string) {
	c.t.Helper()
	if got := c.ok(request, body, header...); got != result {
		c.t.Errorf("%s with %q returned %q, want %q", request, body, got, result)
	}
}

// fails expects a status, a code and a value of "executed", such as "429 busy no".
func (c *caller) fails(want, request, body string, header ...string) (e errorBody) {
	c.t.Helper()
	status, response := c.send(request, body, header...)
	err := json.Unmarshal([]byte(response), &e)
	if got := strconv.Itoa(status) + " " + e.Code + " " + string(e.Executed); err != nil || got != want {
		c.t.Errorf("%s: status %d with %.300s, want %s", request, status, response, want)
	}
	return e
}
