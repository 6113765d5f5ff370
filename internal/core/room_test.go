package core_test

import (
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestEarlyMessagesOfRoomierPrograms: a program had room for more early messages than this one has, so the log has
// them. They stay when this program enters a view before theirs: a replay of that step keeps them, too. Otherwise
// whoever sent them could let its first votes count in the replay, and its second ones in life, and the replica would
// refuse its log.
func TestEarlyMessagesOfRoomierPrograms(t *testing.T) {
	t.Parallel()
	cfg := plainConfig()
	living, err := core.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	reminded, err := core.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	say := func(from int, m wire.Message) core.Input {
		e := wire.NewEnvelope(wire.Header{Sender: group.FromIndex(from), Epoch: 1, Incarnation: 1}, m)
		e.Finish(wire.Proof{Count: 1})
		return core.Input{Message: e}
	}
	remind := func(r *core.Replica, in core.Input, f *core.Facts) {
		if err := r.Replay(1, in, f, &effect.Output{}); err != nil {
			t.Fatal(err)
		}
	}
	for i := range core.MaxEarly + 2 {
		vote := wire.Vote{View: 3, Ordinal: 1, Proposal: wire.Digest{1}, Incarnations: incarnations}
		if i > core.MaxEarly {
			vote.Ordinal = 2
		}
		in := say(0, &wire.Prepare{Vote: vote})
		remind(living, in, &core.Facts{})
		remind(reminded, in, &core.Facts{})
	}
	for view := uint64(2); view <= 3; view++ {
		for _, from := range []int{0, 2, 3} {
			in := say(from, &wire.NewLeader{View: view})
			var out effect.Output
			living.Step(1, in, &out)
			f := &core.Facts{Met: out.Met}
			for _, s := range out.Sends {
				if s.Msg != nil && s.To.Has(2) {
					f.Said = append(f.Said, s.Msg)
				}
			}
			remind(reminded, in, f)
		}
	}
	r, err := rules.Of(cfg.Rules)
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Same(living, reminded); err != nil {
		t.Errorf("the log gives a replica that does not remember the same: %v", err)
	}
}
