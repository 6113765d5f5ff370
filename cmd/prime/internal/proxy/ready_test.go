package proxy

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestStalledApplications: the proxy becomes unready, and ready again without another request.
//
//make:test-slow
func TestStalledApplications(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, rules := range []int{7, config.NewestRules} {
		t.Run(fmt.Sprint(rules), func(t *testing.T) {
			run(t, rules, func(t *testing.T, f *fixture) {
				c := f.start()
				c.send("POST /v1/updates?timeout=13", "25s")
				c.fails("503 unavailable no", "GET /readyz", "")
				if rules > 7 {
					c.fails("503 unavailable no", "POST /v1/tickets?timeout=1", "add")
					c.fails("503 unavailable no", "POST /v1/updates?timeout=1", "add")
					c.fails("422 wrong-ticket unknown", "PUT /v1/updates/1-0", "add")
					vtime.Elapse(9 * time.Second)
					c.fails("503 unavailable no", "GET /readyz", "")
				}
				vtime.Elapse(13 * time.Second)
				c.ok("GET /readyz", "")
			})
		})
	}
}

//make:test-slow
func TestOverloadedProxiesStayReady(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		busy, impatient, end := f.start(), f.start(), time.Now().Add(stalledAfter+probeAfter)
		var callers sync.WaitGroup
		var failures atomic.Int64
		for range 40 {
			callers.Go(func() {
				for ; time.Now().Before(end); vtime.Elapse(time.Second) {
					if status, _ := busy.send("POST /v1/updates?timeout=2", "100ms"); status != http.StatusOK {
						failures.Add(1)
					}
				}
			})
		}
		for ; time.Now().Before(end); vtime.Elapse(time.Second) {
			impatient.send("POST /v1/updates?timeout=0.01", "100ms")
			impatient.ok("GET /readyz", "")
			busy.ok("GET /readyz", "")
		}
		if callers.Wait(); failures.Load() == 0 {
			t.Error("the cluster was not overloaded")
		}
	})
}

//make:test-slow
func TestRevokedProxyNamesItsKey(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		c := f.start()
		key := [][32]byte{c.proxy.client.Load().ID()}
		f.Reconfigure(config.Edits{RemoveClients: key, Settings: []string{"readers=none"}})
		vtime.Elapse(5 * time.Second)
		if e := c.fails("503 unavailable no", "GET /readyz", ""); e.Message != errRevoked.Error() {
			t.Error(e.Message)
		}
	})
}

// blockedWriter is a caller that reads its response only when the function has returned.
type blockedWriter struct {
	http.ResponseWriter
	meanwhile func()
}

func (w blockedWriter) Write(b []byte) (int, error) {
	w.meanwhile()
	return w.ResponseWriter.Write(b)
}

//make:test-slow
func TestUnreadResponseLeavesProxyReady(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, 7, func(t *testing.T, f *fixture) { // without probes
		c := f.start()
		for _, path := range []string{"/v1/updates", "/v1/queries"} {
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, path, strings.NewReader("get"))
			r.Header.Set("Authorization", "Bearer "+testToken)
			c.proxy.ServeHTTP(blockedWriter{w, func() {
				vtime.Elapse(stalledAfter)
				c.ok("GET /readyz", "")
			}}, r)
			if w.Body.String() != "0" {
				t.Errorf("%s returned %q", path, w.Body)
			}
		}
	})
}

// Replicas that cannot order still answer queries and repeated tickets.
//
//make:test-slow
func TestOldResultsDoNotHideStall(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, kind := range []string{"query", "ticket"} {
		t.Run(kind, func(t *testing.T) {
			run(t, config.NewestRules, func(t *testing.T, f *fixture) {
				c, request := f.start(), "POST /v1/queries"
				if kind == "ticket" {
					request = "PUT " + ticketPrefix + c.ok("POST /v1/tickets", "get")
				}
				c.ok(request, "get")
				vtime.Elapse(time.Second)
				f.Isolate(1, 2)
				for range stalledAfter / time.Second {
					c.send("POST /v1/updates?timeout=1", "add")
					c.want("0", request, "get")
				}
				c.fails("503 unavailable no", "GET /readyz", "")
				f.Heal()
				vtime.Elapse(stalledAfter)
				c.ok("GET /readyz", "")
			})
		})
	}
}

// The proxy reaches all replicas and has no requests, so only their reports can show the stall.
//
//make:test-slow
func TestIdleProxyNoticesStall(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		c := f.start()
		f.Isolate(1)
		vtime.Elapse(stalledAfter)
		c.ok("GET /readyz", "")
		f.Isolate(2)
		vtime.Elapse(stalledAfter)
		if e := c.fails("503 unavailable no", "GET /readyz", ""); e.Message != errNoOrdering.Error() {
			t.Error(e.Message)
		}
		f.Heal()
		vtime.Elapse(stalledAfter)
		c.ok("GET /readyz", "")
	})
}

// A proxy that has seen a later state fails all requests and its probe, until it is restarted.
func TestRolledBackCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		whileStopped := func(do func(dir string) error) {
			vtime.Elapse(time.Second)
			for _, id := range f.IDs() {
				check(t, f.Replica(id).Close())
				f.Kill(id)
				check(t, do(f.Dir(id)))
			}
			for _, id := range f.IDs() {
				f.Restart(id)
			}
			vtime.Elapse(20 * time.Second)
		}
		c := f.start()
		c.want("1", "POST /v1/updates", "add")
		whileStopped(func(dir string) error { return exec.Command("cp", "-a", dir, dir+".copy").Run() })
		for range 20 {
			c.ok("POST /v1/updates", "add")
		}
		ticket := c.ok("POST /v1/tickets", "add")
		whileStopped(func(dir string) error { return errors.Join(os.RemoveAll(dir), os.Rename(dir+".copy", dir)) })
		for _, e := range []errorBody{
			c.fails("502 rolled-back no", "POST /v1/queries", "get"),
			c.fails("502 rolled-back no", "POST /v1/updates", "add"),
			c.fails("502 rolled-back no", "POST /v1/tickets", "add"),
			c.fails("502 rolled-back unknown", "PUT /v1/updates/"+ticket, "add"),
			c.fails("503 unavailable no", "GET /readyz", ""),
		} {
			if !strings.Contains(e.Message, "proxy to accept the loss") {
				t.Errorf("no remedy: %s", e.Message)
			}
		}
		f.start().want("1", "POST /v1/queries", "get")
	})
}
