package front

import (
	"net"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/lab/intercept"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/server/node"
)

// muted is a replica that sends its peers nothing while on is set.
type muted struct {
	core.Machine
	on *atomic.Bool
}

func (m muted) Step(now clock.Instant, in core.Input, out *effect.Output) {
	before := len(out.Sends)
	m.Machine.Step(now, in, out)
	if m.on.Load() {
		out.Sends = out.Sends[:before]
	}
}

// TestNotReadyWithoutOrdering: replicas that do not hear each other still answer the frontend's barriers.
//
//make:test-slow
func TestNotReadyWithoutOrdering(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	var on atomic.Bool
	cfg := verifiedtest.Replicas(t, 1, func() net.Listener { return verifiedtest.Listen(t) },
		intercept.Core(func(_ node.WrapContext, m core.Machine) core.Machine { return muted{m, &on} }))[0]
	s := must(verified.Start(cfg))
	t.Cleanup(func() { _ = s.Close() })
	f, ctx := serve(t, Options{Store: s}), patient(t)
	says(t, f.fetch(t, nil, "/readyz", ""), 200)
	on.Store(true)
	wait.Until(t, "the frontend is not ready", func() bool {
		return f.fetch(t, nil, "/readyz", "").StatusCode != http.StatusOK
	})
	says(t, f.fetch(t, nil, "/readyz", ""), 503, errNotOrdering.Error())
	says(t, f.fetch(t, nil, "/health", ""), 503, errNotOrdering.Error())
	says(t, f.fetch(t, nil, "/livez", ""), 200)
	must(f.client(t).Get(ctx, "k"))
}
