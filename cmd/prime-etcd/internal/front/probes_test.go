package front

import (
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/lab/intercept"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/node"
)

const serving = healthpb.HealthCheckResponse_SERVING

// muted is a replica that answers no pings, so that its idle peers count it as not voting. If it sent nothing at all,
// an ordinal in flight could block barriers too.
type muted struct {
	core.Machine
	on func() bool
}

func (m muted) Step(now clock.Instant, in core.Input, out *effect.Output) {
	if in.Message == nil || in.Message.Kind != wire.KindPing || !m.on() {
		m.Machine.Step(now, in, out)
	}
}

// TestNotReadyWithoutOrdering: replicas that report a missing quorum still answer the frontend's barriers.
//
//make:test-slow
func TestNotReadyWithoutOrdering(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	var on atomic.Bool
	cfg := verifiedtest.Replicas(t, 1, func() net.Listener { return verifiedtest.Listen(t) },
		intercept.Core(func(c node.WrapContext, m core.Machine) core.Machine {
			return muted{m, func() bool { return on.Load() && c.Self != 1 }} // the leader answers, and keeps its view
		}))[0]
	s := must(verified.Start(cfg))
	t.Cleanup(func() { _ = s.Close() })
	f, ctx := serve(t, Options{Store: s}), patient(t)
	says(t, f.fetch(t, nil, "/readyz", ""), 200)
	conn := f.connect(t, nil)
	health, maintenance := healthpb.NewHealthClient(conn), pb.NewMaintenanceClient(conn)
	changes := must(health.Watch(ctx, &healthpb.HealthCheckRequest{}))
	// await repeats the question, because a busy machine can delay the replicas' reports.
	await := func(want healthpb.HealthCheckResponse_ServingStatus) {
		t.Helper()
		for must(changes.Recv()).Status != want {
		}
		wait.Until(t, "every answer is "+want.String(), func() bool {
			all := must(health.List(ctx, &healthpb.HealthListRequest{})).Statuses
			if live := must(health.Check(ctx, &healthpb.HealthCheckRequest{Service: "liveness"})); live.Status != serving {
				t.Fatalf("liveness: %v", live)
			}
			_, err := maintenance.Alarm(ctx, &pb.AlarmRequest{}) // as etcdctl endpoint health does
			leader := must(maintenance.Status(ctx, &pb.StatusRequest{})).Leader != 0
			metric := strings.Contains(says(t, f.fetch(t, nil, "/metrics", ""), 200), "\netcd_server_has_leader 1\n")
			return must(health.Check(ctx, &healthpb.HealthCheckRequest{})).Status == want && all[""].Status == want &&
				!slices.Contains([]bool{err == nil, leader, metric}, want != serving)
		})
	}
	await(serving)
	on.Store(true)
	await(healthpb.HealthCheckResponse_NOT_SERVING)
	for _, path := range []string{"/readyz", "/health"} {
		wait.Until(t, path+" names the stall", func() bool {
			r := f.fetch(t, nil, path, "")
			return r.StatusCode == http.StatusServiceUnavailable &&
				strings.Contains(string(must(io.ReadAll(r.Body))), errNotOrdering.Error())
		})
	}
	says(t, f.fetch(t, nil, "/livez", ""), 200)
	must(f.client(t).Get(ctx, "k"))
	on.Store(false)
	await(serving)
}

func TestHealthWatchReportsADrain(t *testing.T) {
	s, ctx := longStore(t)
	f := serve(t, Options{Store: s})
	health := healthpb.NewHealthClient(f.connect(t, nil))
	if _, err := health.Check(ctx, &healthpb.HealthCheckRequest{Service: "other"}); status.Code(err) != codes.NotFound {
		t.Error(err)
	}
	changes := must(health.Watch(ctx, &healthpb.HealthCheckRequest{}))
	for must(changes.Recv()).Status != serving {
	}
	is(t, f.Shutdown(), nil)
	if r := must(changes.Recv()); r.Status != healthpb.HealthCheckResponse_NOT_SERVING {
		t.Error(r)
	}
}
