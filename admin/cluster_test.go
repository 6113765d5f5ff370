package admin

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/transport/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// start runs a cluster of four replicas in this process until the test ends, each of which has ordered an update.
func start(tb testing.TB) []*prime.Replica {
	tb.Helper()
	members, err := config.Layout(group.MustNew(1, 0), config.BasePort, nil, "")
	if err != nil {
		tb.Fatal(err)
	}
	dir := filepath.Join(tb.TempDir(), "cluster")
	c := config.Cluster{Name: "test", F: 1, Auth: config.AuthReplica, AnyClient: true, Limits: config.DefaultLimits(),
		Replicas: members}
	if _, err := config.Create(dir, c, config.Local()); err != nil {
		tb.Fatal(err)
	}
	network := memory.NewNetwork(len(members))
	var all []*prime.Replica
	for _, m := range members {
		cfg, err := prime.LoadConfig(filepath.Join(dir, group.ID(m.ID).String()))
		if err != nil {
			tb.Fatal(err)
		}
		r, err := prime.Open(cfg, app.Func(func(app.Record) []byte { return nil }),
			prime.WithTransport(network.Endpoint(m.ID)), prime.WithoutClients())
		if err != nil {
			tb.Fatal(err)
		}
		tb.Cleanup(func() { r.CloseNow() })
		all = append(all, r)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, r := range all {
		if err := r.Ready(ctx); err != nil {
			tb.Fatal(err)
		}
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
	r, deadline := start(tb)[0], time.After(time.Minute)
	for tick := time.Tick(10 * time.Millisecond); ; {
		s := r.Status()
		why := readiness(&s)
		if len(why) == 0 {
			return s
		}
		select {
		case <-tick:
		case <-deadline:
			tb.Fatalf("the replica is not ready: %v", why)
		}
	}
}

// stub is a replica that says what a test wants.
type stub func() prime.Status

// Status implements Replica.
func (s stub) Status() prime.Status { return s() }
