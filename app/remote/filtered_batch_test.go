package remote

import (
	"testing"

	"github.com/primebft/prime/app"
)

type erasing struct{ register }

func (a *erasing) Deliver(batch []app.Record) [][]byte {
	defer clear(batch)
	return a.register.Deliver(batch)
}

// TestErasedBatch checks that positions and results do not depend on what the application leaves in its batch.
func TestErasedBatch(t *testing.T) {
	t.Parallel()
	s, socket := start(t)
	serve(t, socket, &erasing{}, Options{})
	want(t, s.Deliver(batch(1, 3)), 1, 3)
	want(t, s.Deliver(batch(4, 5)), 4, 5)
}
