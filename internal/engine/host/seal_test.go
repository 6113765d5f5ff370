package host

import (
	"testing"

	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/lab/storage/storagetest"
	"github.com/primebft/prime/internal/proto/group"
)

// TestSealWithoutTheEnd: a replica remembers that its epoch has a last ordinal, and has lost that with its power. If
// all others are lost, survivors can only go on from what it has.
func TestSealWithoutTheEnd(t *testing.T) {
	t.Parallel()
	h := &alone{Host: newHostEvery(t, group.MustNew(0, 0), rules.Newest, 0, 100), t: t, log: storagetest.InMemory(t), now: ms}
	submit(h.Host, h.now, 1)
	h.run()
	last, _, _ := h.Core().Progress()
	if last == 0 {
		t.Fatal("it has executed nothing")
	}
	h.end.Ending = Ending{Decided: last + 1, Cut: last + 1}
	if what := h.Seal(h.now); what != SealBegun {
		t.Errorf("it lacks the last ordinal: %d", what)
	}
	h.end.Ending = Ending{Decided: last, Cut: last}
	if what := h.Seal(h.now); what != SealOver {
		t.Errorf("it has the last ordinal: %d", what)
	}
}
