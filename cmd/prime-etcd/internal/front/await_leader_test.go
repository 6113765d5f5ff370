package front

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/primebft/prime/follow"
)

// A call that requires a leader arrives just after all connections were closed. A second later, they are back or a
// probe fails.
//
//make:test-slow
func TestCallWaitsForTheProbe(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	f, _ := start(t)
	s := f.store.Status()
	for _, want := range []error{nil, rpctypes.ErrGRPCNoLeader} {
		synctest.Test(t, func(t *testing.T) {
			var closed atomic.Bool
			var st standing
			st.init(func() follow.Status {
				for i := range s.Replicas {
					s.Replicas[i].Connected = !closed.Load()
				}
				return s
			})
			closed.Store(true)
			began := st.now().at
			time.AfterFunc(time.Second, func() {
				if closed.Store(want != nil); want != nil {
					st.stall()
				}
			})
			if err := st.awaitLeader(t.Context()); err != want || time.Since(began).Round(time.Second) != time.Second {
				t.Errorf("got %v after %v, want %v after a second", err, time.Since(began), want)
			}
		})
	}
}
