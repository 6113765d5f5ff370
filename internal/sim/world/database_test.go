package world

import (
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/simtest"
)

// storedChain is a chained application in a database that survives the crashes of its replica.
type storedChain struct {
	chained
	position []byte
	ahead    int  // records since the last snapshot, taken or restored
	resumed  *int // counts starts at which the database had several of those
	starting bool
}

func (s *storedChain) Position() ([]byte, error) { return s.position, nil }

func (s *storedChain) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	if len(batch) == 0 {
		s.ahead = 0
	} else if s.starting && s.ahead > 1 {
		*s.resumed++
	}
	s.position, s.starting, s.ahead = position, false, s.ahead+len(batch)
	return s.Deliver(batch), nil
}

func (s *storedChain) Snapshot() (app.Snapshot, error) {
	s.ahead = 0
	return s.chained.Snapshot()
}

func (s *storedChain) Clear() error {
	s.chain = app.Chain{}
	return nil
}

// TestDatabases runs simulations in which durable replicas crash and their applications keep their state. A record that
// is applied twice or lost changes all later results. It continues until several restarts have had records to skip.
func TestDatabases(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	simtest.NotUnderRace(t)
	t.Parallel()
	resumed := 0
	for seed := uint64(1); resumed < 3; seed++ {
		if seed > 30 {
			t.Fatalf("only %d databases have resumed beyond their checkpoints", resumed)
		}
		databases := map[int]*storedChain{}
		r := Run(Options{Seed: seed, Disks: true, App: func(id int) app.Application {
			if databases[id] == nil {
				databases[id] = &storedChain{resumed: &resumed}
			}
			databases[id].starting = true
			return app.Durable(databases[id])
		}})
		if r.Violation != nil {
			t.Errorf("seed %d (%s) at %v: %s", seed, r.World, r.Violation.At, r.Violation.What)
		}
	}
}
