package membership_test

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/group"
)

// over is a replica whose epoch has ended after ordinal 9 by a change.
func over(d *reconfig.Document) membership.Self {
	return membership.Self{Connected: 4, Over: true, HasLast: true, Stable: 9, Newest: 9,
		Ending: host.Ending{Change: d.Digest(), Decided: 8, Cut: 9, Agreed: true}}
}

// TestLeavesWhenSpared: a replica leaves an epoch that is over when a quorum, itself included, needs nothing more
// of that; one that was removed when all members of the next epoch have the state.
func TestLeavesWhenSpared(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	stays := change(t, running, "alice", nil)
	removed := change(t, running, "alice", func(c *reconfig.Change) { c.Next.Replicas[3].PublicKey = public("r5") })
	has, lacks := membership.Report{Epoch: 1, Newest: 9}, membership.Report{Epoch: 1, Newest: 7}
	gone, there := membership.Report{Epoch: 2}, membership.Report{Epoch: 2, Newest: 9}
	for name, x := range map[string]struct {
		d      *reconfig.Document
		others said
		leaves bool
	}{
		"nobody answers":                    {stays, nil, false},
		"one has the last checkpoint":       {stays, said{"r1": has, "r2": lacks, "r3": lacks}, false},
		"two have it":                       {stays, said{"r1": has, "r2": has, "r3": lacks}, true},
		"two are in the next epoch":         {stays, said{"r1": gone, "r2": gone}, true},
		"removed, and others have it":       {removed, said{"r1": has, "r2": has, "r3": has}, false},
		"removed, and one does not answer":  {removed, said{"r1": there, "r2": there, "r3": there}, false},
		"removed, and the new one lacks it": {removed, said{"r1": there, "r2": there, "r3": there, "r5": gone}, false},
		"removed, and all have the state":   {removed, said{"r1": there, "r2": there, "r3": there, "r5": there}, true},
	} {
		s := newSubject(t, running, nil)
		s.answers = reports(x.others)
		if err := s.changes.Keep(x.d); err != nil {
			t.Fatal(err)
		}
		out := s.settle(over(x.d))
		if (out.Follow != nil) != x.leaves || out.State != membership.Leaving {
			t.Errorf("%s: it is %s and follows %+v", name, out.State, out.Follow)
		}
	}
}

// TestRemovedReplicaSeesLaterChanges: r3 has not answered in the next epoch when that ends. The removed replica waits
// for it only while it is a member.
func TestRemovedReplicaSeesLaterChanges(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	d := change(t, running, "alice", func(c *reconfig.Change) { c.Next.Replicas[3].PublicKey = public("r5") })
	removal := change(t, d.Change.Next, "alice", func(c *reconfig.Change) { c.Next.Replicas[2].PublicKey = public("r6") })
	other, rotation := change(t, d.Change.Next, "alice", nil), renewal(t, d.Change.Next, 3, "r3 renewed")
	for name, x := range map[string]struct {
		begun, shown *reconfig.Document
		further      []string
		leaves       bool
	}{
		"it is removed":             {removal, removal, []string{"r1", "r2"}, true},
		"only one reports that":     {removal, removal, []string{"r1"}, false},
		"the removal was abandoned": {other, removal, []string{"r1", "r2"}, false},
		"it is still a member":      {other, other, []string{"r1", "r2"}, false},
		"its new key is silent":     {rotation, rotation, []string{"r1", "r2"}, false},
		"its new key has the state": {rotation, rotation, []string{"r1", "r2", "r3 renewed"}, true},
	} {
		s, there := newSubject(t, running, nil), membership.Report{Epoch: 2, Newest: 9}
		if err := s.changes.Keep(d); err != nil {
			t.Fatal(err)
		}
		others := said{"r1": there, "r2": there, "r5": there}
		for _, by := range x.further {
			others[by] = membership.Report{Epoch: 3, Newest: 12, Config: x.begun.Change.Next.Digest()}
		}
		chains := 0
		s.answers = func(by string, r *membership.Request) *membership.Answer {
			if r.Topic == membership.AskChain {
				chains++
				return &membership.Answer{Changes: []*reconfig.Document{d, x.shown}}
			}
			return reports(others)(by, r)
		}
		if out := s.settle(over(d)); (out.Follow != nil) != x.leaves {
			t.Errorf("%s: the replica follows %+v", name, out.Follow)
		}
		if fetched := chains; !x.leaves && x.begun == x.shown {
			s.looks(minute, over(d))
			if chains != fetched {
				t.Errorf("%s: the replica fetches the changes %d more times", name, chains-fetched)
			}
		}
	}
}

// TestWaitsForFinishingPeer: r1 and r2 release the replica, but one of them may be faulty, so the next epoch needs r3.
func TestWaitsForFinishingPeer(t *testing.T) {
	t.Parallel()
	const grace = 333 * time.Millisecond
	running, has := cluster(t, 1, 0), membership.Report{Epoch: 1, Newest: 9}
	d := change(t, running, "alice", nil)
	for name, x := range map[string]struct {
		r3   *membership.Report
		down bool
		want time.Duration
	}{
		"lacks the last ordinal": {r3: &membership.Report{Epoch: 1, Executed: 8}, want: grace},
		"has not answered":       {want: grace},
		"lacks the votes":        {r3: &membership.Report{Epoch: 1, Executed: 9}, want: grace},
		"has finished":           {r3: &has},
		"is rotating its key":    {r3: &membership.Report{Epoch: 1, Doing: string(membership.Rekeying)}},
		"is down":                {down: true},
	} {
		s, self, others := newSubject(t, running, nil), over(d), said{"r1": has, "r2": has}
		if err := s.changes.Keep(d); err != nil {
			t.Fatal(err)
		}
		if s.answers = reports(others); x.r3 != nil {
			others["r3"] = *x.r3
		}
		if self.Grace, self.Linked = grace, group.SetOf(1, 2); !x.down {
			self.Linked = self.Linked.With(3)
		}
		s.settle(self)
		self.Grace /= 3 // a new view forgets the round-trip time, which must not shorten the wait
		for out := s.settle(self); out.Follow == nil && s.now.Sub(0) < time.Minute; out = s.settle(self) {
			s.now = out.Wake
		}
		if got := s.now.Sub(0); got != x.want {
			t.Errorf("r3 %s: the replica leaves after %v, want %v", name, got, x.want)
		}
	}
}

// TestWhatWasSaidStaysTrue: others that could do without a replica once need not say so together.
func TestWhatWasSaidStaysTrue(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	d := change(t, running, "alice", nil)
	s := newSubject(t, running, nil)
	if err := s.changes.Keep(d); err != nil {
		t.Fatal(err)
	}
	for _, by := range []string{"r1", "r2"} {
		s.answers = reports(said{by: {Epoch: 1, Newest: 9}})
		s.now = s.now.Add(2 * membership.AnswerTime)
		out := s.settle(over(d))
		if want := by == "r2"; (out.Follow != nil) != want {
			t.Errorf("after %s has answered it follows %+v", by, out.Follow)
		}
	}
}

// TestLearnsItsChange: a replica was away when the others voted for the change that ends its epoch. It gets that
// from any of them, and no other instead.
func TestLearnsItsChange(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	d := change(t, running, "alice", nil)
	other := change(t, running, "alice", func(c *reconfig.Change) { c.Next.Limits.Sessions++ })
	for name, x := range map[string]struct {
		shown  changesBy
		learns bool
	}{
		"nobody has it":       {nil, false},
		"one shows another":   {changesBy{"r1": other}, false},
		"one of them has it":  {changesBy{"r1": other, "r3": d}, true},
		"all of them have it": {changesBy{"r1": d, "r2": d, "r3": d}, true},
	} {
		s := newSubject(t, running, nil)
		s.answers = func(by string, r *membership.Request) *membership.Answer {
			if shown := x.shown[by]; shown != nil && r.Topic == membership.AskFind {
				return &membership.Answer{Changes: []*reconfig.Document{shown}}
			}
			return nil
		}
		s.settle(membership.Self{Connected: 4, Ending: host.Ending{Change: d.Digest(), Decided: 8}})
		if got := s.changes.Find(d.Digest()); (got != nil) != x.learns || s.changes.Find(other.Digest()) != nil {
			t.Errorf("%s: it has %+v", name, got)
		}
	}
}

// TestGoesOnWithoutTheLost: operators take the others for lost, and can help a replica only in the next epoch. So it
// goes there if it has the end of its epoch, and has reached too few others for a minute.
func TestGoesOnWithoutTheLost(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	d := change(t, running, "alice", nil)
	removed := change(t, running, "alice", func(c *reconfig.Change) { c.Next.Replicas[3].PublicKey = public("r5") })
	for name, x := range map[string]struct {
		d       *reconfig.Document
		looks   int
		links   int
		lacks   bool
		follows bool
	}{
		"not yet":                  {d, minute - 1, 2, false, false},
		"after a minute":           {d, minute, 2, false, true},
		"it reaches the others":    {d, minute, 3, false, false},
		"it lacks the state":       {d, minute, 2, true, false},
		"it is no member any more": {removed, minute, 2, false, false},
	} {
		s := newSubject(t, running, nil)
		if err := s.changes.Keep(x.d); err != nil {
			t.Fatal(err)
		}
		s.Release()
		self := membership.Self{Connected: x.links, HasLast: !x.lacks,
			Ending: host.Ending{Change: x.d.Digest(), Decided: 8, Cut: 9}}
		if out := s.looks(x.looks, self); (out.Follow != nil) != x.follows {
			t.Errorf("%s: it follows %+v", name, out.Follow)
		}
	}
}

// TestWaitsAtTheEnd: a replica that has the last checkpoint of its epoch alone stays there, however long it lacks a
// quorum: the others may need it to come to the end. It goes on if operators take them for lost.
func TestWaitsAtTheEnd(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	d := change(t, running, "alice", nil)
	s := newSubject(t, running, nil)
	if err := s.changes.Keep(d); err != nil {
		t.Fatal(err)
	}
	self := membership.Self{Connected: 1, HasLast: true, Newest: 4,
		Ending: host.Ending{Decided: 5, Cut: 7, Change: d.Digest()}}
	if s.looks(60*minute, self).Follow != nil {
		t.Fatal("it has left the others alone")
	}
	self.Connected = 3
	s.looks(minute, self)
	s.Release()
	if s.looks(60*minute, self).Follow != nil {
		t.Fatal("it has left others that it reaches")
	}
	self.Connected = 2
	if s.looks(3, self).Follow != nil {
		t.Error("it has not waited for others that were there a moment ago")
	}
	if s.looks(2*minute, self).Follow == nil {
		t.Error("it does not go on although operators want that")
	}
}

// TestStrandedReplica: a replica waits for the proof that a quorum has the last checkpoint, and who had that is gone.
// After a minute it takes the word of f+1 others.
func TestStrandedReplica(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	d := change(t, running, "alice", nil)
	ended := membership.Report{Epoch: 1, Newest: 9, Over: d.Digest()}
	for name, x := range map[string]struct {
		others  said
		looks   int
		follows bool
	}{
		"two say so, but not for long": {said{"r1": ended, "r2": ended}, 19, false},
		"one says so":                  {said{"r1": ended}, 20, false},
		"two say so":                   {said{"r1": ended, "r2": ended}, 20, true},
	} {
		s := newSubject(t, running, nil)
		where := reports(x.others)
		s.answers = func(by string, r *membership.Request) *membership.Answer {
			if r.Topic == membership.AskFind && r.Change == d.Digest() {
				return &membership.Answer{Changes: []*reconfig.Document{d}}
			}
			return where(by, r)
		}
		self := membership.Self{Connected: 4, Ending: host.Ending{Change: d.Digest(), Decided: 8, Cut: 9}}
		if out := s.looks(x.looks, self); (out.Follow != nil) != x.follows {
			t.Errorf("%s: it follows %+v", name, out.Follow)
		}
	}
}
