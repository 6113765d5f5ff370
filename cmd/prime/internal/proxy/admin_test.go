package proxy

import (
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/vnet"
)

// admin returns a caller of the same proxy's admin endpoint.
func (c *caller) admin() *caller {
	l, err := vnet.Listen("tcp", "127.0.0.1:0")
	check(c.t, err)
	c.t.Cleanup(c.proxy.ServeAdmin(l, slog.New(slog.DiscardHandler)))
	admin := *c
	admin.address = l.Addr().String()
	return &admin
}

func TestAdminEndpointCannotUseKey(t *testing.T) {
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		c := f.startUnconnected()
		admin := c.admin()
		wantReady := func(value string) {
			text := admin.ok("GET /metrics", "", "Authorization", "")
			if !strings.Contains(text, "\nprime_proxy_ready "+value) {
				t.Errorf("prime_proxy_ready is not %s:\n%s", value, text)
			}
		}
		admin.fails("503 unavailable no", "GET /readyz", "", "Authorization", "")
		wantReady("0")
		check(t, c.proxy.Connect(t.Context()))
		ticket := c.ok("POST /v1/tickets", "add")
		for path, to := range routes {
			want, conn := http.StatusOK, admin.dial()
			if strings.HasPrefix(path, "/v1/") {
				want = http.StatusNotFound
			}
			fmt.Fprintf(conn, "%s %s HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\nContent-Length: 3\r\n\r\nadd",
				to.method, strings.Replace(path, "{ticket}", ticket, 1), testToken)
			admin.wantRaw(conn, want, 0)
		}
		admin.fails("405 wrong-method no", "POST /readyz", "")
		wantReady("1")
		c.want("0", "POST /v1/queries", "get")
	})
}

func TestForeignHostNeedsTheToken(t *testing.T) {
	runWithoutCluster(t, func(t *testing.T, f *fixture) {
		c := f.startUnconnected()
		admin := c.admin()
		for _, test := range []struct {
			to            *caller
			path, headers string
			want          int
		}{
			{admin, "/metrics", "Host: page.example", http.StatusForbidden},
			{admin, "/readyz", "Host: page.example", http.StatusForbidden},
			{admin, "/metrics", "Host: localhost:8300", http.StatusOK},
			{c, "/readyz", "Host: page.example", http.StatusForbidden},
			{c, "/readyz", "Host: 127.0.0.1", http.StatusServiceUnavailable},
			{c, "/metrics", "Host: page.example\r\nAuthorization: Bearer " + testToken, http.StatusOK},
		} {
			conn := test.to.dial()
			fmt.Fprintf(conn, "GET %s HTTP/1.1\r\n%s\r\n\r\n", test.path, test.headers)
			test.to.wantRaw(conn, test.want, 0)
		}
	})
}

func TestAdminConnectionsHaveOwnLimit(t *testing.T) {
	runWithoutCluster(t, func(t *testing.T, f *fixture) {
		admin := f.startUnconnected().admin()
		oldest, begun := admin.dial(), time.Now()
		for range maxAdminConnections {
			synctest.Wait()
			admin.dial()
		}
		_, err := oldest.Read(make([]byte, 1))
		if err == nil || time.Since(begun) > readTimeout/2 {
			t.Errorf("the oldest connection stayed open for %v", time.Since(begun))
		}
		if !strings.Contains(admin.ok("GET /metrics", ""), "\nprime_proxy_connections 0\n") {
			t.Error("the connections count against the limit of callers")
		}
	})
}

func TestAdminAddresses(t *testing.T) {
	taken, err := Endpoint{Admin: "127.0.0.1:0"}.OpenAdmin()
	check(t, err)
	defer taken.Close()
	for address, want := range map[string]string{"": "<nil>", "off": "<nil>", "8300": "HOST:PORT",
		"127.0.0.1:": "HOST:PORT", "127.0.0.1:99999": "HOST:PORT", taken.Addr().String(): "a free port"} {
		l, err := Endpoint{Admin: address}.OpenAdmin()
		if l != nil || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: %v, want no listener and %s", address, err, want)
		}
	}
}

func TestManualAndAlertsNameMetrics(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/develop/other-languages.md")
	check(t, err)
	alerts, err := os.ReadFile("../../../../examples/monitoring/alerts.yml")
	check(t, err)
	runWithoutCluster(t, func(t *testing.T, f *fixture) {
		c := f.startUnconnected()
		c.send("GET /readyz", "")
		served := c.ok("GET /metrics", "")
		for _, m := range regexp.MustCompile(`# TYPE (prime_\w+)`).FindAllStringSubmatch(served, -1) {
			if !strings.Contains(string(page), "`"+m[1]+"`") {
				t.Errorf("the manual lacks %s", m[1])
			}
		}
		for _, name := range regexp.MustCompile(`prime_proxy_\w+`).FindAllString(string(page)+string(alerts), -1) {
			if !strings.Contains(served, "# TYPE "+name+" ") {
				t.Errorf("the proxy has no metric %s", name)
			}
		}
	})
}
