package front

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
)

// TestClockWarning: a frontend reports that ordered time is ahead of its clock, and stays in service.
//
//make:test-slow
func TestClockWarning(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	cfg := verifiedtest.Replicas(t, 1, func() net.Listener { return verifiedtest.Listen(t) },
		verifiedtest.Ahead(func(int) time.Duration { return 24 * time.Hour }))[0]
	s := must(verified.Start(cfg))
	t.Cleanup(func() { _ = s.Close() })
	f, ctx := serve(t, Options{Store: s}), patient(t)
	c := f.client(t)
	lease := must(c.Grant(ctx, 3600))
	const warning = "ahead of this frontend's clock"
	says(t, f.fetch(t, nil, "/health", ""), 200, `"health":"true"`, `"warning":`, warning)
	says(t, f.fetch(t, nil, "/readyz", ""), 200)
	says(t, f.fetch(t, nil, "/metrics", ""), 200, "prime_etcd_ordered_time_lead_seconds 86")
	if errors := must(c.Status(ctx, f.url)).Errors; len(errors) != 1 || !strings.Contains(errors[0], warning) {
		t.Errorf("the status has the errors %q", errors)
	}
	if left := must(c.TimeToLive(ctx, lease.ID)).TTL; left < 3000 {
		t.Errorf("a lease of an hour has %d seconds left", left)
	}
}
