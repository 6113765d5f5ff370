package front

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/pkg/v3/traceutil"
	"go.etcd.io/etcd/server/v3/lease"

	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/lab/wait"
)

// A frontend that takes longer to apply a delete than a probe waits still has a leader, but serves no stale read.
//
//make:test-slow
func TestSlowStoreHasALeader(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	stores, ctx := verifiedtest.Start(t, 2), patient(t)
	log := new(syncBuffer)
	slow := serve(t, Options{Store: stores[0], Log: slog.New(slog.NewTextHandler(log, nil))},
		func(l *limits) { l.quorum = 200 * time.Millisecond })
	view, release := stores[0].View(), make(chan struct{})
	defer close(release)
	view.Lessor().SetRangeDeleter(func() lease.TxnDelete {
		<-release
		return view.KV.Write(traceutil.Get(ctx))
	})
	id := must(slow.client(t).Grant(ctx, 3600)).ID
	other := serve(t, Options{Store: stores[1]}).client(t)
	must(other.Put(ctx, "k", "", clientv3.WithLease(id)))
	must(other.Revoke(ctx, id))
	wait.For(t, slow.probeOnce)
	if slow.logRefusal(ctx, "", rpctypes.ErrGRPCTimeout); log.count("refused a request: "+checkCopy) != 1 {
		t.Error("the log does not attribute a timeout to the frontend's own copy")
	}
	short, cancel := context.WithTimeout(ctx, slow.limits.quorum)
	defer cancel()
	is(t, stores[0].Barrier(short), context.DeadlineExceeded)
}

func TestStuckStoreHasNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var status follow.Status
		var st standing
		st.init(func() follow.Status { return status })
		for i, step := range []struct {
			after          time.Duration
			applied, known uint64
			want           bool
		}{
			{time.Second, 0, 0, false}, // the replicas respond, but execute nothing
			{time.Second, 0, 2, true}, {59 * time.Second, 0, 3, true}, {time.Second, 0, 4, false},
			{time.Second, 1, 4, true}, {time.Second, 4, 4, true}, {time.Hour, 4, 5, true},
		} {
			before := st.now()
			<-time.After(step.after)
			status.Applied, status.Known = step.applied, step.known
			if got := st.applying(before, usualLimits().apply); got != step.want {
				t.Errorf("step %d: got %t", i, got)
			}
		}
	})
}
