package core_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/section"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// resumed is the first input after a start.
func (c *claim) resumed(unclean bool) core.Input {
	return core.Input{Resumed: &core.Resumed{Wall: c.configs[0].Wall, Timing: c.configs[0].Timing, Unclean: unclean}}
}

// reload replaces r3 by what it remembers.
func (c *claim) reload() {
	c.t.Helper()
	w := section.NewWriter(wire.Header{Sender: 3, Epoch: 1, Incarnation: 1}, 10, 1000)
	c.machines[2].Save(w)
	b, messages := w.Written()
	from, err := section.Parse(b, messages, c.group.N())
	if err == nil {
		c.machines[2], err = core.Load(c.configs[2], c.now, from)
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

// TestAbstentionIsRemembered: after an unclean end a replica prepares none of four ordinals, also if it ends in order
// in between. It commits to them on the certificates of others.
func TestAbstentionIsRemembered(t *testing.T) {
	t.Parallel()
	for name, between := range map[string]func(*claim){
		"in this life": func(c *claim) { c.step(3, c.resumed(true)) },
		"by an image": func(c *claim) {
			c.step(3, c.resumed(true))
			c.reload()
			c.step(3, c.resumed(false))
		},
		"by the log": func(c *claim) {
			if err := c.machines[2].Replay(0, c.resumed(true), &core.Facts{}, &effect.Output{}); err != nil {
				t.Fatal(err)
			}
			c.step(3, c.resumed(false))
		},
	} {
		c := newClaim(t, "group f=1", "drop")
		between(c)
		for o := uint64(1); o <= 5; o++ {
			c.tell(1, c.proposal(1, o))
		}
		for _, id := range []group.ID{2, 4} {
			c.tell(id, &wire.Prepare{Vote: c.votes(c.sign(1, c.proposal(1, 1)))})
		}
		if commits := len(c.says(3, wire.KindCommit)); !slices.Equal(c.prepares(), []uint64{5}) || commits != 1 {
			t.Errorf("%s: r3 prepares %v, and sends %d COMMITs", name, c.prepares(), commits)
		}
	}
}

// TestAbstentionEndsByItself: the replica has its four ordinals ordered although no client wants anything.
func TestAbstentionEndsByItself(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1 judged"+quietly, "advance 100ms")
	c.step(3, c.resumed(true))
	c.expect(c.do("advance 2s"), "r3: deliver 4: \n", "not", "deliver 6", "suspected")
	if c.machines[2].Abstains() != 0 {
		t.Errorf("r3 still abstains up to %d", c.machines[2].Abstains())
	}
}

// TestLeaderThatResignsIsFollowed: a leader that may have forgotten a proposal makes no other in its view, and its vote
// alone ends that. One that has ended in order stays.
func TestLeaderThatResignsIsFollowed(t *testing.T) {
	t.Parallel()
	for unclean, view := range map[bool]int{false: 1, true: 2} {
		c := newClaim(t, "group f=1 judged"+quietly, "advance 100ms")
		c.step(1, c.resumed(unclean))
		c.expect(c.do("submit r1 a")+c.do("advance 18ms"), fmt.Sprintf("r3: ordered ordinal=1 view=%d", view),
			"r3: deliver 1: a(r1)")
		if made := len(c.says(1, wire.KindPrePrepare)); (made == 0) != unclean {
			t.Errorf("unclean %v: r1 makes %d proposals", unclean, made)
		}
	}
}

// TestViewShortOfVotesEnds: r4 is down and r3 abstains, so nothing is ordered although the leader is correct. After a
// tenth of the window the view ends, for which the leader's own vote is needed.
func TestViewShortOfVotesEnds(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1 judged"+quietly, "advance 100ms", "drop from=r4", "drop to=r4")
	c.step(3, c.resumed(true))
	c.expect(c.do("submit r2 a")+c.do("advance 1s"), "r1: proposed", "not", "deliver", "r1: suspected", "r2: suspected",
		"r3: suspected")
	c.expect(c.do("advance 600ms"), "r1: suspected view=1 peer=r1", "r3: installed ordinal=1 view=2", "a(r2)")
}

// TestPretendedAbstentionReplacesNoLeader: while a quorum votes, a liar's ABSTAIN does nothing, even if COMMITs take
// ten times as long as a leader may.
func TestPretendedAbstentionReplacesNoLeader(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1 judged"+quietly, "advance 100ms", "late type=COMMIT by=200ms")
	c.inject(4, c.group.Others(4), &wire.Abstain{View: 1, Ordinal: 1000})
	c.expect(c.do("submit r2 a")+c.do("advance 2s"), "r3: deliver 1: a(r2)", "not", "suspected")
}

// TestReportNeedsItsProposals: PREPAREs that left early do not prove that anybody has the proposal. So from rules 5 on
// a report with their certificate, or that carries such a binding, is complete only when the proposal has come.
func TestReportNeedsItsProposals(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		rules   int
		carried bool
	}{{4, false}, {5, false}, {feature.Newest, false}, {feature.Newest, true}} {
		c := newClaim(t, fmt.Sprintf("group f=1 rules=%d", x.rules), "drop")
		p, others := c.sign(1, c.proposal(1, 1)), []group.ID{1, 2, 4}
		for _, id := range others {
			c.tell(id, &wire.NewLeader{View: 4})
		}
		own := c.says(3, wire.KindReport)[0].env
		for _, e := range []*wire.Envelope{own, c.tell(1, &wire.Report{View: 4}), c.tell(2, c.reportOf(p, x.carried))} {
			for _, id := range others {
				c.tell(id, &wire.Ready{Receipt: wire.Receipt{View: 4, Origin: e.Sender, Report: e.Digest}})
			}
		}
		c.do("advance 50ms")
		asked := slices.ContainsFunc(c.says(3, wire.KindRecall), func(s said) bool {
			return slices.Contains(s.env.Msg.(*wire.Recall).Digests, p.Digest)
		})
		if listed := len(c.says(3, wire.KindStateList)) > 0; listed != (x.rules == 4) || asked == listed {
			t.Errorf("%+v: without the proposal r3 lists the report: %v, asks: %v", x, listed, asked)
		}
		if c.tell(1, p.Msg); len(c.says(3, wire.KindStateList)) == 0 {
			t.Errorf("%+v: with the proposal the report is not complete", x)
		}
	}
}

// reportOf is a report for view 4 that binds ordinal 1 to a proposal: by PREPAREs, or by the outcome of view 2.
func (c *claim) reportOf(p *wire.Envelope, carried bool) *wire.Report {
	if !carried {
		vote := &wire.Prepare{Vote: c.votes(p)}
		return &wire.Report{View: 4, Prepared: []wire.Prepared{
			{Vote: vote.Vote, Prepares: []*wire.Envelope{c.sign(2, vote), c.sign(4, vote)}}}}
	}
	m := &wire.Carried{Bindings: wire.Bindings{p.Digest}}
	m.Resolution = wire.Resolution{View: 2, Members: group.SetOf(1, 2, 4), Start: 2, Window: m.Bindings.Digest(1, 2, 0)}
	for _, id := range []group.ID{1, 2, 4} {
		vote := wire.ReplayVote{View: 2, Replay: m.Resolution.Digest()}
		m.Prepares = append(m.Prepares, c.sign(id, &wire.ReplayPrepare{ReplayVote: vote}))
	}
	return &wire.Report{View: 4, Carried: m}
}
