package membership_test

import (
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/engine/membership"
)

// TestRostersReplaceWitnesses checks when r4 follows operators' changes after which r1 is its only original peer.
func TestRostersReplaceWitnesses(t *testing.T) {
	t.Parallel()
	first := change(t, cluster(t, 1, 0), "alice", func(c *reconfig.Change) {
		c.Next.Replicas[1].PublicKey = public("r5")
	})
	middle := first.Change.Next
	replace := func(c *reconfig.Change) { c.Next.Replicas[2].PublicKey = public("r6") }
	second, abandoned := change(t, middle, "alice", replace), change(t, middle, "alice", nil)
	shrunk := change(t, middle, "alice", func(c *reconfig.Change) {
		c.Next.F, c.Next.K, c.Next.Replicas = 0, 1, c.Next.Replicas[:3]
	})
	forced := change(t, middle, "alice", func(c *reconfig.Change) {
		replace(c)
		c.Survivors = &reconfig.Survivors{Ordinal: 7, Digest: [32]byte{7}, Newest: 7, Form: reconfig.FormOf(middle)}
	})
	for name, x := range map[string]struct {
		last, signed *reconfig.Document
		signers, by  string
		follows      bool
	}{
		"a valid roster":             {second, second, "r1 r3", "r1 r5", true},
		"only new members answer":    {second, second, "r1 r3", "r5 r6", true},
		"one member answers":         {second, second, "r1 r3", "r1", false},
		"a new member has signed":    {second, second, "r1 r5", "r1 r5", false},
		"the roster of another":      {abandoned, second, "r1 r3", "r1 r5", false},
		"f = 0 and a retired key":    {shrunk, shrunk, "r1 r2", "r1", false},
		"f = 0 and two answers":      {shrunk, shrunk, "r1 r2", "r1 r5", true},
		"a forced change, and spare": {forced, forced, "r1 r2", "r1 r6", false},
	} {
		signers, begun := strings.Fields(x.signers), changesBy{}
		proof := succession.Chain{succession.RosterAfter(x.signed).Sign(key(signers[0]), key(signers[1]))}
		for by := range strings.FieldsSeq(x.by) {
			begun[by] = x.last
		}
		s := newSubject(t, cluster(t, 1, 0), nil)
		s.answers = func(by string, r *membership.Request) *membership.Answer {
			if by == "" && r.To.ID == 1 {
				return &membership.Answer{Changes: []*reconfig.Document{first, x.last}, Rosters: proof}
			}
			return shows(begun)(by, r)
		}
		if follows := s.looks(6, alone).Follow != nil; follows != x.follows {
			t.Errorf("%s: follows %v", name, follows)
		}
	}
}

// A replica signs only for a change that continues a configuration of its own.
func TestSignsOnlyFollowedChanges(t *testing.T) {
	t.Parallel()
	running, fork := cluster(t, 1, 0), cluster(t, 1, 1)
	d := change(t, running, "alice", nil)
	for own, want := range map[*config.Cluster]bool{&running: true, &fork: false, &d.Change.Next: false, nil: false} {
		var l succession.Ledger
		l.Record([]*reconfig.Document{d}, []*config.Cluster{own}, key("r1"), key("r5"))
		if s, known := l.At(2); !known || s.SignedBy(public("r1")) != want || s.SignedBy(public("r5")) {
			t.Errorf("%d signatures; want one: %v", len(s.Signatures), want)
		}
	}
}

// A removed replica signs the next roster when f+1 members have entered that epoch, and not before.
func TestRemovedReplicaSignsEarly(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	d := change(t, running, "alice", func(c *reconfig.Change) { c.Next.Replicas[3].PublicKey = public("r5") })
	self := membership.Self{Connected: 4, Over: true, Newest: 9}
	self.Ending.Decided, self.Ending.Cut, self.Ending.Change = 8, 9, d.Digest()
	there := membership.Report{Epoch: 2, Config: d.Change.Next.Digest(), Newest: 9}
	fork := membership.Report{Epoch: 2, Newest: 9}
	for i, peers := range []said{{"r1": there, "r2": there}, {"r1": there}, {"r1": there, "r2": fork}} {
		s := newSubject(t, running, nil)
		if err := s.changes.Keep(d); err != nil {
			t.Fatal(err)
		}
		s.answers = reports(peers)
		if out := s.settle(self); out.Follow != nil || (out.RemovedBy != nil) != (i == 0) {
			t.Errorf("case %d: %+v", i, out)
		}
	}
}

func TestSignsForcedChangeAfterCompletion(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	forced, submission, err := reconfig.NewForced(change(t, running, "", func(c *reconfig.Change) {
		c.Survivors = &reconfig.Survivors{Ordinal: 7, Digest: [32]byte{7}, Newest: 7, Form: reconfig.FormOf(running)}
	}).Change, [32]byte{1})
	if err != nil {
		t.Fatal(err)
	}
	rotated := renewal(t, forced.Change.Next, 2, "r2 renewed")
	own := []*config.Cluster{&running, &forced.Change.Next, &rotated.Change.Next}
	for _, settling := range []*reconfig.Document{
		forced.WithCompletion(submission.Complete()), change(t, rotated.Change.Next, "alice", nil),
	} {
		var l succession.Ledger
		for _, d := range []*reconfig.Document{forced, rotated, settling} {
			l.Record([]*reconfig.Document{d}, own, key("r1"))
			for _, s := range l.Range(2, 4) {
				if settled := d == settling; s.SignedBy(public("r1")) != settled || (l.AwaitsCompletion() == 0) != settled {
					t.Errorf("settled: %v; epoch %d has %d signatures", settled, s.Epoch, len(s.Signatures))
				}
			}
		}
	}
}
