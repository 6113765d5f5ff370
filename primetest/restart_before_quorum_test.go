package primetest

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

// Four replicas grow to seven, and all restart before a new one is connected. No quorum has voted for the first checkpoint
// of the epoch, but the new replicas need three peers that report it. One of those, r4, has fetched it itself.
func TestRestartBeforeTheEpochHasAQuorum(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	vtime.Test(t, func(t *testing.T) {
		c := New(t, func(int, string) (app.Application, error) {
			return app.WithMap(map[string]string{}, func(app.Record) []byte { return []byte("done") }), nil
		})
		_, err := c.Client().Submit(t.Context(), nil)
		c.check(err, "submit")
		c.Kill(4)
		edits := config.Edits{Settings: []string{"f=2"}}
		for id := 5; id <= 7; id++ {
			edits.Add = append(edits.Add, c.newReplica(id))
		}
		manager, file := c.manager(), filepath.Join(c.root, "grow.json")
		r, err := manager.Reconfigure(t.Context(), manage.Change{Edits: edits, Absent: []int{4}, Out: file}, c.operator)
		c.check(err, "sign the change")
		members := c.listed(r.Next)
		c.config = r.Next
		c.members.Store(&members)
		for id := 5; id <= 7; id++ {
			c.join(members[id-1], id, r.Next)
		}
		c.Isolate(5, 6, 7)
		_, err = manager.Submit(t.Context(), file)
		c.check(err, "reconfigure")
		c.Restart(4)
		c.Wait("r4 to fetch the state", func() bool { return c.Replica(4).Status().Checkpoints.Jumps > 0 })
		vtime.Elapse(time.Second)
		c.Kill(3)
		for _, id := range []int{1, 2, 4, 5, 6, 7} {
			c.Restart(id)
		}
		c.Heal()
		c.WaitConverged()
		if got, err := c.Client().Submit(t.Context(), nil); err != nil || string(got.Value) != "done" {
			t.Fatalf("result %q, error %v", got.Value, err)
		}
	})
}
