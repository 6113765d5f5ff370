package core_test

import (
	"strings"
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// nothing is a proof that the replicas of some states have agreed on a window that is none.
func nothing(view uint64) wire.StateProof {
	r := wire.Resolution{View: view, Members: group.SetOf(1).With(2).With(3), Base: 7, Start: 8,
		Window: wire.Bindings{}.Digest(1, view, 7)}
	return wire.StateProof{Resolution: r, Sig: named(&r, 0)}
}

// slip brings a message to some replicas, whatever the rules of the script say.
func (c *claim) slip(from group.ID, m wire.Message, to ...group.ID) *wire.Envelope {
	env := c.sign(from, m)
	for _, id := range to {
		c.queue = append(c.queue, packet{due: c.now + latency, to: id, env: env, by: from})
	}
	return env
}

// TestReplayOfNothingReplacesTheLeader: whoever has the key shares of a quorum, of years of thefts, can make a proof
// that follows from no reports. r2 leads view 2 and repeats such a one, so that nobody can answer its REPLAY. It is
// replaced like one that is silent.
func TestReplayOfNothingReplacesTheLeader(t *testing.T) {
	t.Parallel()
	for what, forges := range map[string]bool{"silent": false, "forges": true} {
		c := newClaim(t, "group f=1 judged threshold")
		c.do("submit r3 a")
		c.do("advance 100ms")
		c.do("drop from=r2")
		c.do("vote view=2 from=(r1,r3,r4)")
		c.do("advance 1ms")
		if forges {
			c.slip(2, &wire.Replay{Proof: nothing(2)}, 1, 3, 4)
		}
		log := c.do("submit r3 b") + c.do("advance 30s")
		if !strings.Contains(delivered(log, "r3"), "b(r3)") {
			t.Errorf("%s: nothing is ordered any more: %+v", what, c.machines[2].Status())
		}
		if s := c.machines[2].Status(); s.View != 3 || !s.Installed {
			t.Errorf("%s: r3 is in view %d, installed %v: want the next one", what, s.View, s.Installed)
		}
	}
}

// TestStolenSharesMisleadNoLeader: r4 has such shares, too, and gives the leader of view 2 its proof before anybody
// else has one. The leader, which is correct, repeats the one of the others.
func TestStolenSharesMisleadNoLeader(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1 judged threshold")
	c.do("submit r3 a")
	c.do("advance 100ms")
	c.do("vote view=2 from=(r1,r3,r4)")
	c.do("advance 1ms")
	proof := nothing(2)
	c.slip(4, &proof, 2)
	log := c.do("submit r3 b") + c.do("advance 500ms")
	if s := c.machines[2].Status(); !strings.Contains(delivered(log, "r3"), "b(r3)") || s.View != 2 {
		t.Errorf("the leader of view 2 repeats what nobody can compute: %+v", s)
	}
}

// TestLeaderWithoutStateRepeatsWhatOthersSigned: a liar signs the list of r1 only to r1, and that of r3 only to r3. So
// the two have different proofs, each with a threshold signature. r2 leads and has nobody's report. It repeats one of
// them at once, whether the shares come before the proofs or after them.
func TestLeaderWithoutStateRepeatsWhatOthersSigned(t *testing.T) {
	t.Parallel()
	for _, late := range []bool{false, true} {
		c := &claim{script: &script{group: group.MustNew(1, 0)}, t: t}
		r, replays := lonely(t, 2, c.group), 0
		hear := func(from group.ID, m wire.Message) {
			var out effect.Output
			r.Step(0, core.Input{Message: c.sign(from, m)}, &out)
			for _, s := range out.Sends {
				if s.Msg != nil && s.Msg.Kind() == wire.KindReplay {
					replays++
				}
			}
		}
		for _, id := range []group.ID{1, 3, 4} {
			hear(id, &wire.NewLeader{View: 2})
		}
		first, second := nothing(2), nothing(2)
		second.Resolution.Members = c.group.All().Without(2)
		second.Sig = named(&second.Resolution, 0)
		shares := func() {
			for _, id := range []group.ID{1, 3} {
				for _, p := range []*wire.StateProof{&first, &second} {
					hear(id, &wire.StateShare{Resolution: p.Resolution, Share: named(&p.Resolution, byte(id))})
				}
			}
		}
		if !late {
			shares()
		}
		hear(1, &first)
		hear(3, &second)
		if late {
			if replays > 0 {
				t.Error("the leader repeats what one replica stands for")
			}
			shares()
		}
		if replays != 1 {
			t.Errorf("shares late %v: the leader sends %d REPLAYs", late, replays)
		}
	}
}
