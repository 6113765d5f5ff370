package host

import (
	"testing"

	"github.com/primebft/prime/internal/proto/wire"
)

// TestKnownMessagesAreNotKept: a message that changed nothing is not logged, nor does it wait in memory for the next
// commit: whoever repeats a large one while the disk is slow would fill both.
func TestKnownMessagesAreNotKept(t *testing.T) {
	t.Parallel()
	h := newHost(t, 2, 0)
	request := func() *wire.Envelope {
		u := wire.Update{Client: wire.ClientID{1}, Seq: 1, Payload: make([]byte, 60_000)}
		e := wire.NewEnvelope(wire.Header{Sender: 2, Epoch: 1, Incarnation: 1},
			&wire.PreorderRequest{Seq: 1, Updates: []wire.Update{u}})
		e.Finish(wire.Proof{Count: 1})
		return e
	}
	for range 100 {
		h.Hear(ms, request(), 3)
	}
	for i := range h.journal.inputs {
		if m := h.journal.inputs[i].step.Input.Message; m != nil && i > 0 {
			t.Errorf("input %d is the %s again", i, m.Kind)
		}
	}
	if given, _ := h.Marks(); given > 3 {
		t.Errorf("the log gets %d steps of one message that came 100 times", given)
	}
}
