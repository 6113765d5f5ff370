package primetest_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// keptCounter counts updates. It outlives its replica, like a state on disk.
type keptCounter struct {
	count int
	epoch uint32
	has   app.Position
}

func (k *keptCounter) Reset(uint32)          {}
func (k *keptCounter) Gap(_, _ app.Position) {}

func (k *keptCounter) LastRecord() (uint32, app.Position, error) { return k.epoch, k.has, nil }

func (k *keptCounter) Deliver(batch []app.Record) [][]byte {
	k.epoch, k.has = batch[0].Epoch, batch[len(batch)-1].Position()
	return app.Func(func(app.Record) []byte { k.count++; return fmt.Append(nil, k.count) }).Deliver(batch)
}

func (k *keptCounter) TransferPoint(app.Position, int) error {
	return errors.New("no transfer is needed")
}

func TestTransferrerAfterRestarts(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	vtime.Test(t, testTransferrerAfterRestarts)
}

func testTransferrerAfterRestarts(t *testing.T) {
	var apps [5]keptCounter
	c := primetest.New(t, func(id int, _ string) (*keptCounter, error) { return &apps[id], nil },
		primetest.WithReplicasSubmit(), primetest.WithConfig(func(c *config.Cluster, _ *config.Node) {
			c.Limits.OrdinalWindow, c.Limits.CheckpointOrdinals = 16, 24
		}))
	count := 0
	submit := func() {
		r, err := c.Replica(1).Submit(t.Context(), []byte("a"))
		if count++; err != nil || string(r.Result) != fmt.Sprint(count) {
			t.Fatalf("update %d has the result %q, error %v", count, r.Result, err)
		}
	}
	for restarted := 2; restarted <= 4; restarted++ {
		for c.Replica(1).Status().Checkpoints.Stable < uint64(24*(restarted+1)) {
			submit()
		}
		submit()
		c.WaitConverged()
		for id := 1; id <= restarted; id++ {
			c.Kill(id)
		}
		for id := 1; id <= restarted; id++ {
			c.Restart(id)
		}
		c.WaitConverged()
	}
	submit()
}
