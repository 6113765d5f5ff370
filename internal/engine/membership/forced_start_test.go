package membership_test

import (
	"crypto/ed25519"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/group"
)

// restarted is the last replica in its bounded check, with links to all peers but one.
func restarted(id int) membership.Self {
	return membership.Self{Connected: id - 1, Memory: &host.Memory{Self: group.ID(id), Intact: true}}
}

// servedBy has the address of r1 show a chain to any request, and the given replicas confirm it under their keys.
func servedBy(chain []*reconfig.Document, confirming ...string) answering {
	return func(by string, r *membership.Request) *membership.Answer {
		i := slices.IndexFunc(chain, func(d *reconfig.Document) bool { return d.Change.Epoch > r.Epoch })
		switch {
		case i < 0 || (by != "" || r.To.ID != 1) && !slices.Contains(confirming, by):
		case r.Topic == membership.AskNext:
			return &membership.Answer{Changes: chain[i : i+1]}
		case r.Topic == membership.AskChain:
			return &membership.Answer{Changes: chain[i:]}
		}
		return nil
	}
}

// The only survivor shows the completion once, and is then unreachable for ten minutes.
func TestStartStaysOverruled(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	_, completed := forcedPair(t, running, "alice")
	s := newSubject(t, running, nil)
	s.answers = presentedBy(completed)
	s.settle(restarted(4))
	s.answers = nil
	if out := s.looks(10*minute, restarted(4)); out.Memory != host.Undecided {
		t.Fatalf("it starts with verdict %v", out.Memory)
	}
	if s.answers = presentedBy(completed, "r1", "r5"); s.looks(1, restarted(4)).Follow != completed {
		t.Error("it does not follow when the survivor returns")
	}
}

// r1 shows the first document only once. The chain and the witnesses take three seconds each.
func TestStartKeepsChainForWitnesses(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	_, d := forcedPair(t, running, "alice", func(c *reconfig.Change) { c.Next.Replicas[0].PublicKey = public("r6") })
	s, answers := newSubject(t, running, nil), servedBy([]*reconfig.Document{d}, "r5", "r6")
	var open []membership.Request
	for _, ms := range []time.Duration{0, 0, 0, 3000, 3000} { // the start, reports, document, chain and witnesses
		s.now = s.now.Add(ms * time.Millisecond)
		for _, r := range open {
			a := answers(names[r.To.Key], &r)
			if a == nil || ms > 0 && r.Topic == membership.AskNext && r.To.Key == "" {
				a = &membership.Answer{Err: errSilent}
			}
			s.Answered(s.now, r.Question, *a)
		}
		out := s.Step(s.now, restarted(4))
		if open = slices.Clone(out.Ask); out.Memory != host.Undecided {
			t.Fatalf("it starts after %v", s.now.Sub(0))
		}
	}
	if s.settle(restarted(4)).Follow != d {
		t.Error("it does not follow the chain")
	}
}

// alice hands over to bob, who forces a change.
func TestStartAfterHandover(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	handover := change(t, running, "alice", func(c *reconfig.Change) {
		c.Operators.Keys = []ed25519.PublicKey{public("bob")}
	})
	_, forced := forcedPair(t, handover.Change.Next, "bob", func(c *reconfig.Change) {
		c.Operators = handover.Change.Operators
	})
	decided := host.Ending{Decided: 5, Change: handover.Digest()}
	for name, x := range map[string]struct {
		ending          host.Ending
		keys            []string
		follows, starts bool
	}{
		"decided":            {decided, []string{"r1", "r5"}, true, false},
		"decided, r5 down":   {decided, []string{"r1"}, false, false},
		"another decision":   {host.Ending{Decided: 5, Change: [32]byte{1}}, []string{"r1", "r5"}, false, true},
		"possibly abandoned": {host.Ending{}, []string{"r1", "r5"}, false, true},
		"two witnesses":      {host.Ending{}, []string{"r1", "r2"}, true, false},
	} {
		s, self := newSubject(t, running, nil), restarted(4)
		s.answers, self.Ending = servedBy([]*reconfig.Document{handover, forced}, x.keys...), x.ending
		if out := s.looks(6, self); (out.Follow == forced) != x.follows || (out.Memory != host.Undecided) != x.starts {
			t.Errorf("%s: follows %v, verdict %v", name, out.Follow != nil, out.Memory)
		}
	}
}

// r6 has a quorum in epoch 1, and cannot verify the only document that r1 shows.
func TestRostersHoldTheStart(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		rules           int
		shown           string
		signer, showing string // of the roster; r1 signs too
		starts          bool
	}{
		"dropped documents": {8, "rotation", "r2", "r1 renewed,r2", false},
		"unknown operators": {8, "forced", "r2", "r1,r2", false},
		"an ordinary end":   {8, "ordinary", "r2", "r1,r2", true},
		"one signature":     {8, "rotation", "r8", "r1 renewed,r2", true},
		"replayed":          {8, "rotation", "r2", "r1 renewed", true},
		"a retired key":     {8, "rotation", "r2", "r1,r2", true},
		"an added replica":  {8, "rotation", "r2", "r1 renewed,r8", true},
		"rules 7":           {7, "rotation", "r2", "r1 renewed,r2", true},
	} {
		running := cluster(t, 1, 1)
		running.Rules = x.rules
		_, forced := forcedPair(t, running, "bob", func(c *reconfig.Change) { c.Next.Replicas[2].PublicKey = public("r8") })
		d := changesBy{"forced": forced, "ordinary": change(t, running, "bob", nil),
			"rotation": renewal(t, forced.Change.Next, 1, "r1 renewed")}[x.shown]
		proof := succession.Chain{succession.RosterAfter(d).Sign(key("r1"), key(x.signer))}
		s := newSubject(t, running, nil)
		s.answers = func(by string, r *membership.Request) *membership.Answer {
			if r.Topic == membership.AskRosters && r.To.ID == 1 ||
				r.Topic == membership.AskLedger && slices.Contains(strings.Split(x.showing, ","), by) {
				return &membership.Answer{Rosters: proof}
			}
			return servedBy([]*reconfig.Document{d})(by, r)
		}
		if out := s.looks(6, restarted(6)); out.Follow != nil || (out.Memory != host.Undecided) != x.starts {
			t.Errorf("%s: follows %v, verdict %v", name, out.Follow != nil, out.Memory)
		}
	}
}

// r1 claims a later epoch, and withholds its documents. r2 and r3 run epoch 2.
func TestPeersInDecidedEpochEndTheWait(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	decided := change(t, running, "alice", nil)
	_, forced := forcedPair(t, running, "alice")
	for i, d := range []*reconfig.Document{decided, forced} {
		s, self := newSubject(t, running, nil), restarted(4)
		self.Ending = host.Ending{Decided: 5, Change: decided.Digest()}
		if err := s.changes.Keep(decided); err != nil {
			t.Fatal(err)
		}
		there := membership.Report{Epoch: 2, Config: d.Change.Next.Digest(), Doing: string(membership.Running)}
		for _, r := range s.Step(0, self).Ask {
			if a := reports(said{"r1": {Epoch: 3}, "r2": there, "r3": there})(names[r.To.Key], &r); a != nil {
				s.Answered(0, r.Question, *a)
			}
		}
		if out := s.Step(0, self); (out.Memory != host.Undecided) != (d == decided) {
			t.Errorf("change %d: verdict %v", i, out.Memory)
		}
	}
}

// r1 and r2 have dropped the forced change, and the other four are connected. The Byzantine r3 shows an undecided
// rotation of its own key, which looks like the start of a chain.
func TestOverruledStartSkipsDespiteAFalseChain(t *testing.T) {
	running := cluster(t, 1, 1)
	_, forced := forcedPair(t, running, "alice", func(c *reconfig.Change) { c.Next.Replicas[2].PublicKey = public("r3") })
	last, undecided := renewal(t, forced.Change.Next, 1, "r1 renewed"), renewal(t, running, 3, "r3 renewed")
	var rosters succession.Chain
	for _, d := range []*reconfig.Document{forced, last} {
		rosters = append(rosters, succession.RosterAfter(d).Sign(key("r1"), key("r2")))
	}
	s, self := newSubject(t, running, nil), restarted(6)
	self.Connected = 4
	s.answers = func(by string, r *membership.Request) *membership.Answer {
		documents := r.Topic == membership.AskNext || r.Topic == membership.AskChain
		switch {
		case r.To.ID == 3 && r.Topic == membership.AskChain:
			return &membership.Answer{Changes: []*reconfig.Document{undecided}}
		case r.To.ID > 2 && documents:
			return &membership.Answer{}
		case r.To.ID > 2 || by == "r1":
		case documents:
			return &membership.Answer{Changes: []*reconfig.Document{last}}
		case r.Topic == membership.AskRosters:
			return &membership.Answer{Rosters: rosters[1:]}
		case r.Topic == membership.AskLedger:
			return &membership.Answer{Rosters: rosters}
		}
		return nil
	}
	if out := s.looks(2*minute, self); out.Follow == nil || out.Follow.Digest() != last.Digest() {
		t.Errorf("the replica does not skip to the current epoch: %s", out.Why)
	}
}
