package testcluster_test

import (
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestStart checks that all replicas run when Start returns, and are closed when the test ends.
func TestStart(t *testing.T) { vtime.Test(t, testStart) }

func testStart(t *testing.T) {
	var all []*prime.Replica
	want := func(state string) {
		for i, r := range all {
			if s := r.Status(); s.State != state || s.Replica != i+1 {
				t.Errorf("r%d is %s, want r%d to be %s", s.Replica, s.State, i+1, state)
			}
		}
	}
	t.Cleanup(func() { want("closed") })
	c := testcluster.New(t, testcluster.Options{F: 1, K: 1})
	all = testcluster.Start(c, func(cfg config.Config) (*prime.Replica, error) {
		return prime.Open(cfg, app.Func(func(app.Record) []byte { return nil }))
	})
	if len(all) != 6 {
		t.Errorf("%d replicas, want 6", len(all))
	}
	want("running")
}
