// Package health_test checks what whole replicas report when a disk or an application hangs. It runs in virtual time.
package health_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/admin"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/primetest"
)

// virtual runs a test in virtual time, on a network in memory. That network is global, so no test is parallel.
func virtual(t *testing.T, test func(*testing.T)) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	vtime.TestOn(t, vtime.NewNetwork(), test)
}

func passes(r *prime.Replica, probe string) bool {
	w := httptest.NewRecorder()
	admin.Handler(r).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://127.0.0.1/"+probe, nil))
	return w.Code == http.StatusOK
}

// want checks that the status, both probes and the events agree on a replica's health.
func want(t *testing.T, r *prime.Replica, condition monitor.Condition, mayFail int) {
	t.Helper()
	s := r.Status()
	ready, live := passes(r, "readyz"), passes(r, "healthz")
	if h := s.Health; h.Condition != condition || h.MayFail != mayFail || ready != (condition == "ok") || !live {
		t.Fatalf("r%d: %+v, ready %v, live %v; want %s, and %d that may fail", s.Replica, h, ready, live, condition, mayFail)
	}
	kind := map[monitor.Condition]prime.EventKind{"ok": prime.EventReady, "unavailable": prime.EventNotReady,
		"stalled": prime.EventStalled, "unhealthy": prime.EventUnhealthy}[condition]
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	for e := range r.Events(ctx) {
		if e.Kind == kind {
			return
		}
	}
	t.Fatalf("r%d has no event %s", s.Replica, kind)
}

// hangingDisk restarts a replica on a disk whose operations on matching paths block while the result is true.
func hangingDisk(t *testing.T, c *primetest.Cluster[*stickyApp], id int, match string) *atomic.Bool {
	hung := new(atomic.Bool)
	c.Kill(id)
	t.Cleanup(vfs.Intercept(c.Dir(id), func(op vfs.Op) (func(), error) {
		for hung.Load() && strings.Contains(op.Path, match) && t.Context().Err() == nil {
			<-time.After(100 * time.Millisecond)
		}
		return nil, nil
	}))
	c.Restart(id)
	submitMany(t, c, id, 1)
	<-time.After(10 * time.Second)
	return hung
}

func TestHungDiskLooksUnhealthy(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := primetest.New(t, newStickyApp, primetest.WithReplicasSubmit())
		hung := hangingDisk(t, c, 2, "")
		want(t, c.Replica(1), "ok", 1)
		hung.Store(true)
		submitMany(t, c, 1, 3)
		<-time.After(40 * time.Second)
		want(t, c.Replica(2), "unhealthy", 0)
		want(t, c.Replica(1), "ok", 0)
		if _, err := c.Replica(2).Submit(t.Context(), nil); !errors.Is(err, prime.ErrOverloaded) {
			t.Errorf("an update at the hung replica: %v", err)
		}

		c.Kill(3) // r1 is still connected to a quorum
		c.Replica(1).SubmitAsync(t.Context(), nil, func(prime.Result, error) {})
		<-time.After(150 * time.Second)
		want(t, c.Replica(1), "stalled", -1)
		if passes(c.Replica(2), "healthz") {
			t.Error("r2 is live after three minutes without a disk")
		}

		hung.Store(false)
		<-time.After(30 * time.Second)
		want(t, c.Replica(1), "ok", 0)
		want(t, c.Replica(2), "ok", 0)
	})
}

func TestHungCheckpointIsALocalFault(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := primetest.New(t, newStickyApp, frequentCheckpoints)
		hangingDisk(t, c, 2, "/checkpoints").Store(true)
		submitMany(t, c, 1, 70)
		<-time.After(150 * time.Second)
		want(t, c.Replica(2), "unhealthy", 0)
	})
}
