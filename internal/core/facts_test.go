package core_test

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// goesOn is what a replica says when it starts, after it was reminded of messages that led to nothing then.
func goesOn(t *testing.T, c *claim, heard []*wire.Envelope) (out effect.Output) {
	t.Helper()
	r := lonely(t, 3, c.group)
	for _, env := range heard {
		out.Reset()
		if err := r.Replay(0, core.Input{Message: env}, &core.Facts{}, &out); err != nil || len(out.Sends) > 0 {
			t.Fatalf("reminded of a %s it says %v, error %v", env.Kind, out.Sends, err)
		}
	}
	out.Reset()
	r.Step(1, core.Input{Resumed: &core.Resumed{Timing: core.Timing{Retransmit: time.Hour, Fetch: time.Hour}}}, &out)
	return out
}

// says reports whether a kind of message is among what is sent.
func says(out *effect.Output, kind wire.Kind) bool {
	return slices.ContainsFunc(out.Sends, func(s effect.Send) bool { return s.Msg != nil && s.Msg.Kind() == kind })
}

// TestReplayDecidesNothing: a replica that is reminded of what it has received decides nothing because of it. What was
// not said then is said after the start.
func TestReplayDecidesNothing(t *testing.T) {
	t.Parallel()
	c := &claim{script: &script{group: group.MustNew(1, 0)}, t: t}
	members := group.SetOf(1).With(2).With(4)
	var heard []*wire.Envelope
	hear := func(from group.ID, m wire.Message) *wire.Envelope {
		heard = append(heard, c.sign(from, m))
		return heard[len(heard)-1]
	}
	expect := func(kinds ...wire.Kind) {
		t.Helper()
		out := goesOn(t, c, heard)
		for _, kind := range kinds {
			if !says(&out, kind) {
				t.Errorf("after %d messages it does not send %s", len(heard), kind)
			}
		}
	}
	proposal := hear(1, &wire.PrePrepare{View: 1, Ordinal: 1, Incarnations: c.membership(), Base: make(wire.Vector, 4),
		Rows: make(wire.Rows, 4)})
	expect(wire.KindPrepare)
	for _, id := range []group.ID{2, 4} {
		hear(id, &wire.Prepare{Vote: wire.Vote{View: 1, Ordinal: 1, Proposal: proposal.Digest, Incarnations: c.membership()}})
	}
	expect(wire.KindPrepare, wire.KindCommit)

	heard = nil
	for id := range members.All() {
		hear(id, &wire.NewLeader{View: 2})
	}
	expect(wire.KindReport)
	for origin := range members.All() {
		receipt := wire.Receipt{View: 2, Origin: origin, Report: hear(origin, &wire.Report{View: 2}).Digest}
		for id := range members.All() {
			hear(id, &wire.Ready{Receipt: receipt})
		}
	}
	expect(wire.KindEcho, wire.KindReady, wire.KindStateList)
	hear(4, &wire.StateList{View: 2, Members: members})
	out := goesOn(t, c, heard)
	at := slices.IndexFunc(out.Sends, func(s effect.Send) bool {
		return s.Msg != nil && s.Msg.Kind() == wire.KindStateShare
	})
	if at < 0 {
		t.Fatal("it does not say what follows from a list")
	}
	proof := wire.StateProof{Resolution: out.Sends[at].Msg.(*wire.StateShare).Resolution}
	for id := range members.All() {
		proof.Shares = append(proof.Shares, c.sign(id, &wire.StateShare{Resolution: proof.Resolution}))
	}
	hear(2, &wire.Replay{Proof: proof})
	expect(wire.KindReplayPrepare)
	for id := range members.All() {
		hear(id, &wire.ReplayPrepare{ReplayVote: wire.ReplayVote{View: 2, Replay: proof.Resolution.Digest()}})
	}
	expect(wire.KindReplayPrepare, wire.KindReplayCommit)
}
