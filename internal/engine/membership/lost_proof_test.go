package membership_test

import (
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
)

// TestPeersThatLostTheProof: r3 and r4 have the last checkpoint, and lost its proof in a power failure. So each reports
// an older stable checkpoint, and neither releases the other. r1 has left, and r2 is down.
func TestPeersThatLostTheProof(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	d := change(t, running, "alice", nil)
	s := newSubject(t, running, nil)
	if err := s.changes.Keep(d); err != nil {
		t.Fatal(err)
	}
	where := reports(said{"r1": {Epoch: 2, Newest: 9}, "r3": {Epoch: 1, Newest: 6, Over: d.Digest()}})
	s.answers = func(by string, r *membership.Request) *membership.Answer {
		if by == "r1" && r.Topic == membership.AskNext {
			return &membership.Answer{Changes: []*reconfig.Document{d}}
		}
		return where(by, r)
	}
	self := membership.Self{Connected: 2, Over: true, HasLast: true, Stable: 6, Newest: 6,
		Ending: host.Ending{Change: d.Digest(), Decided: 9, Cut: 9, Agreed: true}}
	if s.looks(minute-1, self).Follow != nil {
		t.Fatal("it has not waited for the proof")
	}
	if out := s.looks(1, self); out.Follow == nil || out.Follow.Digest() != d.Digest() {
		t.Errorf("it does not follow the change: %s", out.Why)
	}
}

// TestSlowLastCheckpointIsFinished: r4 has the proof, but needs minutes for the last checkpoint. r3 has stopped after
// its vote, so r1 and r2 can leave only when r4 releases them. If r4 followed a change that removes it, it would stop
// without doing that. If it stays a member, it would discard its work, and fetch the state instead.
func TestSlowLastCheckpointIsFinished(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(*reconfig.Change){
		"it stays":      nil,
		"it is removed": func(c *reconfig.Change) { c.Next.Replicas[3].PublicKey = public("new") },
	} {
		running := cluster(t, 1, 0)
		d := change(t, running, "alice", edit)
		s := newSubject(t, running, nil)
		if err := s.changes.Keep(d); err != nil {
			t.Fatal(err)
		}
		finished := membership.Report{Epoch: 1, Newest: 9, Over: d.Digest()}
		where := reports(said{"r1": finished, "r2": finished})
		s.answers = func(by string, r *membership.Request) *membership.Answer {
			if r.Topic == membership.AskFind {
				return &membership.Answer{Changes: []*reconfig.Document{d}}
			}
			return where(by, r)
		}
		self := membership.Self{Connected: 3, Stable: 9,
			Ending: host.Ending{Change: d.Digest(), Decided: 9, Cut: 9, Agreed: true}}
		if s.looks(10*minute, self).Follow != nil {
			t.Errorf("%s: it leaves the epoch without the last checkpoint", name)
		}
	}
}
