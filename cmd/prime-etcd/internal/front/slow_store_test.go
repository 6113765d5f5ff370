package front

import (
	"context"
	"testing"
	"time"

	"go.etcd.io/etcd/pkg/v3/traceutil"

	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
	"github.com/primebft/prime/internal/lab/wait"
)

// A frontend that takes longer to apply a delete than a probe waits still has a leader, but serves no stale read.
func TestSlowStoreHasALeader(t *testing.T) {
	t.Parallel()
	stores, ctx := verifiedtest.Start(t, 2), patient(t)
	slow := serve(t, Options{Store: stores[0]}, func(l *limits) { l.quorum = 200 * time.Millisecond })
	other := serve(t, Options{Store: stores[1]}).client(t)
	must(other.Put(ctx, "k", ""))
	defer stores[0].View().KV.Write(traceutil.Get(ctx)).End() // blocks the state machine's next write
	must(other.Delete(ctx, "k"))
	wait.For(t, slow.probeOnce)
	short, cancel := context.WithTimeout(ctx, slow.limits.quorum)
	defer cancel()
	is(t, stores[0].Barrier(short), context.DeadlineExceeded)
}
