package admin

import (
	"context"
	"fmt"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/transport/memory"
	"github.com/primebft/prime/internal/lab/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// start runs a cluster of four replicas in this process until the test ends, each of which has ordered an update.
func start(tb testing.TB) []*prime.Replica {
	tb.Helper()
	network := memory.NewNetwork(4)
	c := testcluster.New(tb, testcluster.Options{F: 1, Configure: testcluster.ReplicasSubmit})
	all := testcluster.Start(c, func(cfg config.Config) (*prime.Replica, error) {
		return prime.Open(cfg, app.Func(func(app.Record) []byte { return nil }),
			prime.WithTransport(network.Endpoint(cfg.Node.ID)), prime.WithoutClients())
	})
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, r := range all {
		if _, err := r.Submit(ctx, []byte("an update")); err != nil {
			tb.Fatal(err)
		}
	}
	return all
}

// readyStatus starts a cluster and returns a status in which its first replica is ready. On a busy machine, the replica
// can be in a view change at any given moment.
func readyStatus(tb testing.TB) prime.Status {
	tb.Helper()
	r := start(tb)[0]
	var s prime.Status
	wait.For(tb, func() error {
		s = r.Status()
		if why := readiness(&s); len(why) > 0 {
			return fmt.Errorf("the replica is not ready: %v", why)
		}
		return nil
	})
	s.Work.RoundTripS = 0 // a busy machine inflates it, and with it the time after which a replica is stalled
	return s
}

// stub is a replica that says what a test wants.
type stub func() prime.Status

// Status implements Replica.
func (s stub) Status() prime.Status { return s() }
