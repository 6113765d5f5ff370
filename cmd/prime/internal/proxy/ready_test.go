package proxy

import (
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestStalledApplications: the proxy becomes unready, and ready again without another request.
func TestStalledApplications(t *testing.T) {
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

func TestOverloadedProxiesStayReady(t *testing.T) {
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

func TestRevokedProxyNamesItsKey(t *testing.T) {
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
