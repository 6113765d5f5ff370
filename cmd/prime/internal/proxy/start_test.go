package proxy

import (
	"bytes"
	"log/slog"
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

func TestIdempotencyKeyIsWarnedOfOnce(t *testing.T) {
	runWithoutCluster(t, func(t *testing.T, f *fixture) {
		for header, want := range map[string]int{"Idempotency-Key": 1, "X-Idempotency-Key": 1, "X-Request-Id": 0} {
			var log bytes.Buffer
			f.config.Log = slog.New(slog.NewTextHandler(&log, nil))
			c := f.startUnconnected()
			for range 2 {
				c.fails("503 unavailable no", "POST /v1/updates", "add", header, "1")
			}
			c.stop()
			if strings.Count(log.String(), "use tickets") != want {
				t.Errorf("%s: want %d warnings, got %q", header, want, &log)
			}
		}
	})
}

// runWithoutCluster is for proxies that never connect.
func runWithoutCluster(t *testing.T, test func(*testing.T, *fixture)) {
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		test(t, &fixture{t: t, config: client.Config{Key: client.NewKey()}, spec: readSpecification(t)})
	})
}
