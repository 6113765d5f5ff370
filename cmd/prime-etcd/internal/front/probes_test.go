package front

import (
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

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
	on.Store(true)
	for _, path := range []string{"/readyz", "/health"} {
		wait.Until(t, path+" names the stall", func() bool {
			r := f.fetch(t, nil, path, "")
			return r.StatusCode == http.StatusServiceUnavailable &&
				strings.Contains(string(must(io.ReadAll(r.Body))), errNotOrdering.Error())
		})
	}
	says(t, f.fetch(t, nil, "/livez", ""), 200)
	must(f.client(t).Get(ctx, "k"))
}
