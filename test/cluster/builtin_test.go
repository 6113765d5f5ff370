package cluster

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/rpc/control"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sim/vtime"
)

// constantApp gives the same answer to every update and query.
type constantApp string

func (a constantApp) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(app.Record) []byte { return []byte(a) }).Deliver(batch)
}
func (a constantApp) Query([]byte) ([]byte, bool)   { return []byte(a), true }
func (constantApp) Snapshot() (app.Snapshot, error) { return app.Bytes(nil), nil }
func (constantApp) Restore(io.Reader) error         { return nil }

// builtInApp stands for an application of prime run.
type builtInApp struct {
	constantApp
	datadir.BuiltIn
}

// builtIns is a cluster whose replicas can be restarted with either application.
type builtIns struct{ *plan }

func newBuiltIns(t *testing.T, replicasSubmit bool) builtIns {
	open := func(c *config.Cluster, _ *config.Node) { c.NoReplicaUpdates, c.AnyReader = !replicasSubmit, true }
	return builtIns{newPlan(t, 1, 0, open)}
}

func (c builtIns) start(t *testing.T, a app.Application, ids ...int) {
	for _, id := range ids {
		r := c.all[id-1]
		if r.Replica != nil {
			lose(t, r)
		}
		r.openWith(t, c.Load(id), a)
	}
}

// wantAnswers submits and queries at each replica. A call may fail only if it is not needed.
func (c builtIns) wantAnswers(t *testing.T, want string, needed bool) {
	t.Helper()
	for home := range len(c.all) {
		cfg := client.FromCluster(c.current(), testcluster.Key(home))
		cfg.Home = home + 1
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		cl := testcluster.Dial(t, cfg)
		defer cl.Close()
		r, err := cl.Submit(ctx, []byte("update"))
		if err != nil || string(r.Value) != want {
			t.Fatalf("an update at r%d returned %q, %v; want %q", cfg.Home, r.Value, err, want)
		}
		if a, err := cl.Query(ctx, nil); err == nil && string(a.Value) != want || err != nil && needed {
			t.Fatalf("a query at r%d returned %q, %v; want %q", cfg.Home, a.Value, err, want)
		}
	}
}

func (c builtIns) wantWithheld(t *testing.T, ids ...int) {
	t.Helper()
	for _, id := range ids {
		s := c.all[id-1].Status()
		if !s.Health.Condition.Down() || !strings.Contains(fmt.Sprint(s.Health.Reasons), "app.kind") {
			t.Errorf("the health of r%d is %+v", id, s.Health)
		}
	}
}

// TestDefaultApplicationDoesNotAnswer: two replicas of four run a built-in application by mistake. Clients accept none
// of its results, also just after their start and restart.
//
//make:test-long
func TestDefaultApplicationDoesNotAnswer(t *testing.T) {
	skipIfShort(t)
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		c := newBuiltIns(t, true)
		c.start(t, constantApp("right"), 3, 4)
		for range 2 {
			c.start(t, builtInApp{constantApp: "wrong"}, 1, 2)
			c.wantAnswers(t, "right", false)
			c.wantWithheld(t, 1, 2)
			socket, err := control.Dial(within(t), c.Load(1).Dir)
			if err != nil {
				t.Fatal(err)
			}
			_, err = socket.Submit(within(t), []byte("local"))
			socket.Close()
			wantRefusal(t, err, "executed as", "withholds its results")
		}
	})
}

// TestBuiltInApplicationBesideAnother: f replicas with another application do not silence the built-in one. When f+1
// have it, the connected clients are dropped.
//
//make:test-long
func TestBuiltInApplicationBesideAnother(t *testing.T) {
	skipIfShort(t)
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		c := newBuiltIns(t, false)
		c.start(t, constantApp("own"), 4)
		c.start(t, builtInApp{constantApp: "built in"}, 1, 2, 3)
		testcluster.WaitRunning(t, c.all...)
		c.wantAnswers(t, "built in", true)

		connected := c.Dial(0)
		c.start(t, constantApp("own"), 3)
		vtime.Elapse(time.Minute)
		c.wantWithheld(t, 1, 2)
		for _, r := range connected.Replicas() {
			if r.ID <= 2 && r.Connected {
				t.Errorf("a client is still connected: %+v", r)
			}
		}
		c.wantAnswers(t, "own", false)
	})
}
