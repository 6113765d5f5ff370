package host

import (
	"slices"
	"testing"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// hear gives a host a message of a peer.
func hear(h *Host, from group.ID, m wire.Message) {
	env := wire.NewEnvelope(wire.Header{Sender: from, Epoch: 1, Incarnation: 1}, m)
	env.Finish(wire.Proof{Count: 1})
	h.Hear(h.now, env, from)
}

// notice returns a cutNotice about the decision of ordinal 11.
func notice(proposed, endorsed uint64) wire.Message {
	return cutNotice{[32]byte{1}, 11, proposed, endorsed}.message()
}

// flushed returns the ordinals of the next output.
func flushed(h *Host) (ordinals []uint64) {
	for _, d := range h.Flush(h.now).Deliver {
		ordinals = append(ordinals, d.Ordinal)
	}
	return ordinals
}

// holding returns r1 of four under protocol version 1. Its anchor is 9, the decision is at 11, and its cut would be 13.
func holding(t *testing.T) *Host {
	t.Helper()
	h := newHost(t, 1, 0)
	h.out.Deliver = []effect.Delivery{
		{Ordinal: 9, Jump: &effect.State{Ordinal: 9}}, {Ordinal: 10},
		{Ordinal: 11, Updates: submitted(1, "decided").Submit, Origins: []group.ID{2}},
		{Ordinal: 12}, {Ordinal: 13, State: &effect.State{Ordinal: 13}}, {Ordinal: 14},
	}
	h.deliver(0)
	if got := flushed(h); !slices.Equal(got, []uint64{9, 10}) || len(h.cut.held) != 3 {
		t.Fatalf("delivered %v and held %d ordinals without confirmation", got, len(h.cut.held))
	}
	return h
}

func TestCutNeedsConfirmation(t *testing.T) {
	t.Parallel()
	vote := &wire.Checkpoint{Ordinal: 13}
	for name, messages := range map[string][2]wire.Message{
		"endorsements": {notice(10, 10), notice(0, 10)}, "earlier releases": {vote, vote}, "mixed": {notice(10, 10), vote},
	} {
		h := holding(t)
		hear(h, 2, messages[0])
		h.now += 2000 * ms
		if got := flushed(h); len(got) > 0 {
			t.Errorf("%s: delivered %v with the support of one peer", name, got)
		}
		hear(h, 3, messages[1])
		if got := flushed(h); !slices.Equal(got, []uint64{11, 12, 13}) || h.Ending().Cut != 13 {
			t.Errorf("%s: delivered %v, ending %+v", name, got, h.Ending())
		}
	}
}

func TestCutIsTakenFromPeers(t *testing.T) {
	t.Parallel()
	for cut, want := range map[uint64][]uint64{12: {11, 12}, 15: {11, 12, 13}} {
		h := holding(t)
		hear(h, 4, notice(10, 10)) // Byzantine
		hear(h, 2, &wire.Checkpoint{Ordinal: cut})
		hear(h, 3, &wire.Checkpoint{Ordinal: cut})
		if out := h.Flush(0); out.Lacks == nil || out.Lacks.Ordinal != cut || len(out.Deliver) > 0 {
			t.Fatalf("cut %d: fetches %+v, delivers %v", cut, out.Lacks, out.Deliver)
		}
		h.Fetched(0, &effect.State{Ordinal: cut, Begins: 2, Change: [32]byte{1}}, wire.Digest{})
		if got := flushed(h); !slices.Equal(got, want) || h.Ending().Cut != cut || h.end.making {
			t.Errorf("cut %d: delivered %v, ending %+v", cut, got, h.end)
		}
		h.begin(0)
		h.out.Deliver = append(h.out.Deliver, effect.Delivery{Ordinal: 15})
		if h.deliver(0); len(flushed(h)) > 0 {
			t.Errorf("cut %d: delivered ordinal 15 without 14", cut)
		}
	}
}

// A replica that has not reached the decision endorses, too, and never changes its endorsement.
func TestAnchorIsEndorsedOnce(t *testing.T) {
	t.Parallel()
	h := newHost(t, 1, 0)
	if hear(h, 2, notice(9, 0)); h.Flush(0).Ending != nil {
		t.Fatal("endorsed the proposal of one peer")
	}
	hear(h, 3, notice(9, 0))
	h.now += 2000 * ms
	want := Ending{Change: [32]byte{1}, Decided: 11, Endorsed: 9}
	if e := h.Flush(0).Ending; e == nil || *e != want {
		t.Fatalf("stores %+v, want %+v", e, want)
	}
	hear(h, 3, notice(10, 0))
	hear(h, 4, notice(10, 0))
	if h.Flush(0); h.Ending() != want {
		t.Errorf("changed to %+v", h.Ending())
	}
}

func TestTieGoesToTheLowestAnchor(t *testing.T) {
	t.Parallel()
	h := holding(t)
	for i, proposed := range []uint64{10, 9, 9} {
		hear(h, group.ID(i+2), notice(proposed, 0))
		h.Flush(0)
	}
	if h.Flush(2000 * ms); h.Ending().Endorsed != 9 {
		t.Errorf("ending %+v, want 9 endorsed", h.Ending())
	}
}

func TestSealReleasesHeldOrdinals(t *testing.T) {
	t.Parallel()
	if all, _ := holding(t).SealAside(); len(all) != 3 {
		t.Errorf("delivered %v, want ordinals 11 to 13", all)
	}
}

// After a restart from an image, the anchor comes from the frozen core.
func TestAnchorOfFrozenCore(t *testing.T) {
	t.Parallel()
	e := newEnds(t, 1)
	for range 8 {
		e.say("update")
	}
	if got := e.core.(anchored).Anchor(); got != 6 || e.cut.anchor != 6 {
		t.Errorf("the anchor is %d in the core and %d in the host, want 6", got, e.cut.anchor)
	}
}
