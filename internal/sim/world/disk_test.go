package world

import (
	"io"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/simtest"
)

// TestDisks runs worlds whose replicas are durable, and fall and start again in the middle of anything. They break no promise
// that they made before they fell, do again what they did, and deliver to new applications what the old ones had.
func TestDisks(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	last, restarts := uint64(10), 0
	if simtest.UnderRace {
		last = 2
	}
	for seed := uint64(1); seed <= last; seed++ {
		r := Run(Options{Seed: seed, Disks: true, App: func(int) app.Application { return &chained{} }})
		if r.Violation != nil {
			t.Errorf("seed %d (%s) at %v: %s\n%s --disks", seed, r.World, r.Violation.At, r.Violation.What, r.Replay())
		}
		restarts += r.Restarts
	}
	if restarts < int(last) {
		t.Errorf("only %d restarts in %d worlds", restarts, last)
	}
}

// TestResignations lets leaders resign before they stop or crash. Other runs do not, so that seeds keep their meaning.
func TestResignations(t *testing.T) {
	if testing.Short() || simtest.UnderRace {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	count := 0
	for seed := uint64(1); seed <= 14; seed++ {
		if r := Run(Options{Seed: seed, Disks: true, resigned: func() { count++ }}); r.Violation != nil {
			t.Errorf("seed %d (%s) at %v: %s", seed, r.World, r.Violation.At, r.Violation.What)
		}
	}
	if t.Logf("%d resignations", count); count < 3 {
		t.Error("too few leaders have resigned")
	}
}

// chained is an application whose results depend on everything that it was given.
type chained struct{ chain app.Chain }

func (c *chained) Deliver(batch []app.Record) [][]byte {
	results := make([][]byte, len(batch))
	for i := range batch {
		c.chain.Add(batch[i])
		sum := c.chain.Sum
		results[i] = sum[:]
	}
	return results
}

// Snapshot implements app.Snapshotter.
func (c *chained) Snapshot() (app.Snapshot, error) {
	sum := c.chain.Sum
	return app.Bytes(sum[:]), nil
}

// Restore implements app.Snapshotter.
func (c *chained) Restore(from io.Reader) error {
	_, err := io.ReadFull(from, c.chain.Sum[:])
	return err
}

// TestOneSeedOneWorldWithDisks runs a seed twice and expects the same events.
func TestOneSeedOneWorldWithDisks(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for _, seed := range []uint64{3, 9} {
		a, b := Run(Options{Seed: seed, Disks: true}), Run(Options{Seed: seed, Disks: true})
		if a.Hash != b.Hash || a.Events != b.Events || a.Restarts != b.Restarts {
			t.Fatalf("seed %d: hash %x after %d events, then %x after %d", seed, a.Hash, a.Events, b.Hash, b.Events)
		}
	}
}
