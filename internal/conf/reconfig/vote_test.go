package reconfig_test

import (
	"slices"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// TestBallot: only the votes of a quorum of distinct replicas for one change of the next epoch decide.
func TestBallot(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	ballot, err := reconfig.NewBallot(running)
	if err != nil {
		t.Fatal(err)
	}
	d := document(t, next(running))
	later := next(d.Change.Next)
	other := next(running)
	other.Next.Limits.Sessions++
	foreign := running
	foreign.ID[0]++
	decision, err := reconfig.NewDecision(running, d, votes(running, d, 1, 2, 4))
	if err != nil {
		t.Fatal(err)
	}
	for name, change := range map[string]func(*reconfig.Decision){
		"of another epoch":    func(x *reconfig.Decision) { x.Epoch++ },
		"of another change":   func(x *reconfig.Decision) { x.Change[0]++ },
		"for longer":          func(x *reconfig.Decision) { x.Until = x.Until.Add(1) },
		"with too few":        func(x *reconfig.Decision) { x.Votes = x.Votes[:2] },
		"with all":            func(x *reconfig.Decision) { x.Votes = votes(running, d, 1, 2, 3, 4) },
		"with one twice":      func(x *reconfig.Decision) { x.Votes[1] = x.Votes[0] },
		"in disorder":         func(x *reconfig.Decision) { slices.Reverse(x.Votes) },
		"with a stranger":     func(x *reconfig.Decision) { x.Votes[2].Replica = 5 },
		"with nobody":         func(x *reconfig.Decision) { x.Votes[0].Replica = 0 },
		"with another's vote": func(x *reconfig.Decision) { x.Votes[2].Replica = 3 },
		"with a vote for another change": func(x *reconfig.Decision) {
			x.Votes[2] = votes(running, document(t, other), 4)[0]
		},
		"with a vote for a later epoch": func(x *reconfig.Decision) {
			x.Votes[2] = votes(running, document(t, later), 4)[0]
		},
		"with a vote in another cluster": func(x *reconfig.Decision) { x.Votes[2] = votes(foreign, d, 4)[0] },
	} {
		x := decision
		x.Votes = slices.Clone(x.Votes)
		change(&x)
		if _, ok := ballot.Decides(x.Payload(), 0); ok {
			t.Errorf("a decision %s counts", name)
		}
	}
	good := decision.Payload()
	longer := append(slices.Clone(good), 0)
	for _, payload := range [][]byte{nil, []byte("x"), good[:len(good)-1], longer, good[:30], good[1:]} {
		if _, ok := ballot.Decides(payload, 0); ok {
			t.Errorf("%x counts", payload)
		}
	}
	if change, ok := ballot.Decides(good, 0); !ok || change != d.Digest() {
		t.Error("the decision itself does not count")
	}
}

// TestDecisionNeedsQuorum: votes that are wrong, or repeated, are left out, and the rest is counted.
func TestDecisionNeedsQuorum(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 1)
	d := document(t, next(running))
	few := append(votes(running, d, 6, 2, 3, 2, 6), votes(running, document(t, next(d.Change.Next)), 1, 4, 5)...)
	_, err := reconfig.NewDecision(running, d, few)
	named(t, "three votes", err, "votes: 3 replicas have voted for the change, but 4 are required")
	decision, err := reconfig.NewDecision(running, d, append(few, votes(running, d, 5, 4)...))
	if err != nil || len(decision.Votes) != 4 || decision.Votes[3].Replica != 5 {
		t.Errorf("%v: %+v", err, decision.Votes)
	}
}

// TestVote: a vote is that of one replica for one change. That of a new replica is checked by the next configuration.
func TestVote(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	c := next(running)
	rekey(&c.Next, "new", 2)
	d := document(t, c)
	joins := reconfig.NewVote(key("new2"), running, 2, d)
	if err := joins.Check(d.Change.Next, d); err != nil {
		t.Error(err)
	}
	named(t, "a new replica", joins.Check(running, d), "signature: the vote of r2 is not for this change")
	named(t, "nobody", reconfig.Vote{Replica: 7}.Check(running, d), "replica: the vote is from r7")
}

// TestLargestDecision: the decision of the largest cluster is an update that every cluster can allow.
func TestLargestDecision(t *testing.T) {
	t.Parallel()
	running := cluster(t, 21, 0)
	ids := make([]int, 64)
	for i := range ids {
		ids[i] = i + 1
	}
	d := document(t, next(running))
	decision, err := reconfig.NewDecision(running, d, votes(running, d, ids...))
	if size := len(decision.Payload()); err != nil || size > 64*66+100 || size > config.DefaultLimits().UpdateBytes {
		t.Errorf("%v, %d bytes", err, size)
	}
	ballot, err := reconfig.NewBallot(running)
	if err != nil {
		t.Fatal(err)
	}
	if _, ok := ballot.Decides(decision.Payload(), 0); !ok {
		t.Error("it does not count")
	}
}

// BenchmarkBallot is what the ballot takes for an ordinary update, for one that pretends to be a decision, and for a
// decision.
func BenchmarkBallot(b *testing.B) {
	running := cluster(b, 1, 0)
	ballot, err := reconfig.NewBallot(running)
	if err != nil {
		b.Fatal(err)
	}
	d := document(b, next(running))
	decision, err := reconfig.NewDecision(running, d, votes(running, d, 1, 2, 3))
	if err != nil {
		b.Fatal(err)
	}
	pretended := decision
	pretended.Change[0]++
	for name, payload := range map[string][]byte{
		"ordinary": make([]byte, 1000), "pretended": pretended.Payload(), "decision": decision.Payload(),
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				ballot.Decides(payload, 0)
			}
		})
	}
}
