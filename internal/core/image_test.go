package core_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/preorder"
	"github.com/primebft/prime/internal/core/section"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestAwaitedProposalRightAfterAnImage: during a view change, r3 waits for a proposal that the REPLAY binds. An image
// is taken, the proposal is the next input, and the view is installed. A start from that image reaches the same state.
func TestAwaitedProposalRightAfterAnImage(t *testing.T) {
	t.Parallel()
	for number := 2; number <= feature.Offers.Since(); number++ { // later rules fetch the proposal before the REPLAY
		c := newClaim(t, fmt.Sprint("group f=1 rules=", number), "drop")
		proposal, window := c.awaitProposal()
		running := c.machines[2]
		c.reload()
		for _, e := range []*wire.Envelope{proposal, window} {
			var out effect.Output
			running.Step(c.now, core.Input{Message: e}, &out)
			facts := &core.Facts{Executed: len(out.Deliver)}
			if err := c.machines[2].Replay(c.now, core.Input{Message: e}, facts, &effect.Output{}); err != nil {
				t.Fatalf("rules %d: the start is refused: %v", number, err)
			}
		}
		if a, b := running.Status().Executed, c.machines[2].Status().Executed; a != 1 || b != 1 {
			t.Errorf("rules %d: the running replica has executed %d ordinals and the restarted one %d, want 1", number, a, b)
		}
	}
}

// awaitProposal takes r3 into the change to view 4, up to a REPLAY that binds ordinal 1 to a proposal which r3 lacks.
// It returns that proposal, and the message that installs the view.
func (c *claim) awaitProposal() (proposal, window *wire.Envelope) {
	p, others := c.sign(1, c.proposal(1, 1)), []group.ID{1, 2, 4}
	for _, id := range others {
		c.tell(id, &wire.NewLeader{View: 4})
	}
	own := c.says(3, wire.KindReport)[0].env
	for _, e := range []*wire.Envelope{own, c.tell(1, &wire.Report{View: 4}), c.tell(2, c.reportOf(p, false))} {
		for _, id := range others {
			c.tell(id, &wire.Ready{Receipt: wire.Receipt{View: 4, Origin: e.Sender, Report: e.Digest}})
		}
	}
	share := c.says(3, wire.KindStateShare)[0].env.Msg.(*wire.StateShare)
	proof := wire.StateProof{Resolution: share.Resolution}
	w := &wire.Window{Resolution: share.Resolution, Bindings: wire.Bindings{p.Digest}}
	for _, id := range others {
		proof.Shares = append(proof.Shares, c.sign(id, share))
		vote := wire.ReplayVote{View: 4, Replay: share.Resolution.Digest()}
		w.Commits = append(w.Commits, c.sign(id, &wire.ReplayCommit{ReplayVote: vote}))
	}
	c.tell(4, &wire.Replay{Proof: proof})
	return p, c.sign(4, w)
}

// TestImageBeforeEveryStep finds state that an image omits. Before every step of the protocol scripts it loads an
// image of the replica and replays the step on it. The result must equal that of a core that replays the same log from
// its beginning.
func TestImageBeforeEveryStep(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	forEachScript(t, func(t *testing.T, path string) {
		s := &script{}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch s.run(t, d); d.Cmd {
			case "group":
				compareWithImages(t, s)
			case "equivocate": // the replica's core has not introduced these requests, so its image is invalid
				s.stepping = nil
			}
			return d.Expected // TestScripts compares the output
		})
	})
}

// measures are frequent messages that the WAL does not keep. No image is taken before them, or before ticks.
var measures = []wire.Kind{wire.KindPing, wire.KindPong, wire.KindRoundTrip, wire.KindBound, wire.KindTurnaround,
	wire.KindStatus, wire.KindClock}

// compareWithImages makes a script check each step of its correct replicas.
func compareWithImages(t *testing.T, s *script) {
	under, err := rules.Of(rules.Newest)
	if err != nil {
		t.Fatal(err)
	}
	whole, introduced := make([]*core.Replica, s.group.N()), make([]uint64, s.group.N())
	for i := range whole {
		if whole[i], err = core.New(s.configs[i]); err != nil {
			t.Fatal(err)
		}
	}
	left := 1500 // images; the longest scripts repeat the normal case
	s.stepping = func(id group.ID, in core.Input) func(*effect.Output) {
		i := id.Index()
		if left == 0 || t.Failed() || s.machine(id) != core.Machine(s.machines[i]) {
			return func(*effect.Output) {}
		}
		if m := in.Message; reflect.ValueOf(in).IsZero() || m != nil && slices.Contains(measures, m.Kind) {
			return func(out *effect.Output) {
				in, facts := logged(id, in, out, &introduced[i])
				if err := whole[i].Replay(s.now, in, facts, &effect.Output{}); err != nil {
					t.Errorf("%s at %v: the start from the whole log is refused: %v", id, s.now, err)
				}
			}
		}
		left--
		loaded := loadImage(t, s, id)
		return func(out *effect.Output) {
			in, facts := logged(id, in, out, &introduced[i])
			for name, r := range map[string]*core.Replica{"the whole log": whole[i], "an image": loaded} {
				if err := r.Replay(s.now, in, facts, &effect.Output{}); err != nil {
					t.Errorf("%s at %v: the start from %s is refused: %v", id, s.now, name, err)
				}
			}
			if err := under.Same(whole[i], loaded); err != nil {
				t.Errorf("%s at %v: an image and the whole log give different replicas after %+v: %v", id, s.now, in, err)
			}
		}
	}
}

// loadImage returns a replica that is loaded from an image of a script's replica.
func loadImage(t *testing.T, s *script, id group.ID) *core.Replica {
	w := section.NewWriter(wire.Header{Sender: id, Epoch: 1, Incarnation: 1}, 10, 1000)
	s.machines[id.Index()].Save(w)
	b, messages := w.Written()
	from, err := section.Parse(b, messages, s.group.N())
	if err != nil {
		t.Fatal(err)
	}
	r, err := core.Load(s.configs[id.Index()], s.now, from)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// logged returns the input and the decisions of a step as the WAL has them. introduced counts the replica's requests.
func logged(id group.ID, in core.Input, out *effect.Output, introduced *uint64) (core.Input, *core.Facts) {
	if in.Done != nil {
		in = core.Input{Message: in.Done.Joined}
	}
	if in.Submit = out.Took; out.Known && in.Message != nil && in.Message.Sender != id {
		in.Message = nil
	}
	f := &core.Facts{Told: out.Told, Met: out.Met}
	for _, send := range out.Sends {
		m, request := send.Msg.(*wire.PreorderRequest)
		switch {
		case send.Msg == nil || !send.To.Has(id):
		case !request:
			f.Said = append(f.Said, send.Msg)
		case m.Seq > *introduced:
			*introduced = m.Seq
			i := preorder.Introduced{Seq: m.Seq, Updates: len(m.Updates), NotBefore: m.NotBefore}
			if i.Transfer = i.Updates > 0 && m.Updates[0].TransferPoint(); i.Transfer {
				i.Updates--
			}
			f.Introduced = append(f.Introduced, i)
		}
	}
	f.Executed = len(slices.DeleteFunc(slices.Clone(out.Deliver), func(d effect.Delivery) bool { return d.Jump != nil }))
	f.Convicted = slices.DeleteFunc(slices.Clone(out.Evidence), func(e wire.Evidence) bool {
		return e.First.Kind != wire.KindPart
	})
	return in, f
}
