package proxy

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/sim/vtime"
)

func TestRequestsWaitForFirstConnection(t *testing.T) {
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		c := f.startUnconnected()
		var callers sync.WaitGroup
		callers.Go(func() { c.want("1", "POST /v1/updates", "add") })
		callers.Go(func() { c.ok("POST /v1/tickets", "add") })
		callers.Go(func() { c.ok("POST /v1/queries", "get") })
		c.fails("503 unavailable no", "POST /v1/updates?timeout=0.1", "add")
		c.fails("503 unavailable no", "GET /readyz", "")
		check(t, c.proxy.Connect(t.Context()))
		callers.Wait()
		c.want("1", "POST /v1/queries", "get")
	})
}

func TestShutdownAnswersRequestsThatWaitForConnection(t *testing.T) {
	runWithoutCluster(t, func(t *testing.T, f *fixture) {
		c := f.startUnconnected()
		var callers sync.WaitGroup
		callers.Go(func() { c.fails("503 unavailable no", "POST /v1/updates", "add") })
		vtime.Elapse(stalledAfter) // the proxy must not probe meanwhile
		c.stop()
		callers.Wait()
	})
}

func TestUnconnectedProxyStopsHoldingRequests(t *testing.T) {
	runWithoutCluster(t, func(t *testing.T, f *fixture) {
		for _, wait := range []time.Duration{30 * time.Second, 2 * time.Second, 0} {
			c, begun := f.startWithWait(wait), time.Now()
			for range 2 {
				c.fails("503 unavailable no", "POST /v1/updates?timeout=60", "add")
				if took := time.Since(begun).Round(time.Second); took != wait {
					t.Errorf("refused %v after the start, want %v", took, wait)
				}
			}
		}
	})
}

// TestNoStartWait expects the responses of release 6, which refused a request before it read the body.
func TestNoStartWait(t *testing.T) {
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		c := f.startWithWait(0)
		c.fails("503 unavailable no", "POST /v1/updates", "add")
		c.fails("503 unavailable no", "POST /v1/updates", host.Filler) // 400 if the body is read
		check(t, c.proxy.Connect(t.Context()))
		c.want("1", "POST /v1/updates", "add")
	})
}

// The header would make an HTTP library repeat an update, so it is refused wherever a repetition is executed again.
func TestIdempotencyKeyIsRefused(t *testing.T) {
	runWithoutCluster(t, func(t *testing.T, f *fixture) {
		c := f.startUnconnected()
		defer c.stop()
		for _, header := range []string{"Idempotency-Key", "X-Idempotency-Key", "idempotency-key"} {
			for _, value := range []string{"order-17", ""} {
				c.fails("400 bad-request no", "POST /v1/updates", "add", header, value)
			}
			c.fails("503 unavailable no", "POST /v1/tickets", "add", header, "1")
		}
		c.fails("503 unavailable no", "POST /v1/updates", "add", "X-Request-Id", "1")
		if !strings.Contains(errIdempotencyKey.Error(), "POST /v1/tickets") {
			t.Errorf("the error does not name tickets: %v", errIdempotencyKey)
		}
	})
}

// runWithoutCluster is for proxies that never connect.
func runWithoutCluster(t *testing.T, test func(*testing.T, *fixture)) {
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		test(t, &fixture{t: t, config: client.Config{Key: client.NewKey()}, spec: readSpecification(t)})
	})
}
