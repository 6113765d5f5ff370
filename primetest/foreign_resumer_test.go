package primetest_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// sharedCounter is a keptCounter that receives its state from replica 1.
type sharedCounter struct {
	keptCounter
	id     int
	copies chan keptCounter
}

func (s *sharedCounter) Query([]byte) ([]byte, bool) { return fmt.Append(nil, s.count), true }

func (s *sharedCounter) TransferPoint(_ app.Position, requester int) error {
	switch s.id {
	case requester:
		s.keptCounter = <-s.copies
	case 1:
		s.copies <- s.keptCounter
	}
	return nil
}

// TestResumerOfAnotherClusterIsNotTrusted: one machine of a new cluster still has the application files of an old one,
// at a position that the new cluster passes, or never reaches.
func TestResumerOfAnotherClusterIsNotTrusted(t *testing.T) {
	for _, ordinal := range []uint64{10, 1 << 30} {
		t.Run(fmt.Sprint(ordinal), func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) { testForeignResumer(t, ordinal) })
		})
	}
}

func testForeignResumer(t *testing.T, ordinal uint64) {
	copies := make(chan keptCounter, 1)
	c := primetest.New(t, func(id int, _ string) (*sharedCounter, error) {
		s := &sharedCounter{id: id, copies: copies}
		if id == 4 {
			s.keptCounter = keptCounter{count: 1000, epoch: 1, has: app.Position{Ordinal: ordinal, Index: 1}}
		}
		return s, nil
	})
	for range 20 {
		if _, err := c.Replica(1).Submit(t.Context(), []byte("add")); err != nil {
			t.Fatal(err)
		}
	}
	c.WaitConverged()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	defer cancel()
	if a, err := c.Replica(4).Query(ctx, []byte("count")); err != nil || string(a.Value) != "20" {
		t.Errorf("after 20 updates, a linearizable read at r4 gives %q, error %v", a.Value, err)
	}
}
