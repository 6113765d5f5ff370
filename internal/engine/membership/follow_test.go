package membership_test

import (
	"fmt"
	"io/fs"
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
)

// alone is a replica that is connected to nobody.
var alone = membership.Self{Connected: 1}

// shows has some replicas say that changes have begun the epochs after theirs.
func shows(all changesBy) answering {
	return func(by string, r *membership.Request) *membership.Answer {
		if d := all[by]; d != nil && r.Topic == membership.AskNext && r.Epoch+1 == d.Change.Epoch {
			return &membership.Answer{Changes: []*reconfig.Document{d}}
		}
		return nil
	}
}

// TestFollowsChanges: a replica that was away goes on by a change that f+1 others show, if their cluster could have
// decided it.
func TestFollowsChanges(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	good, other := change(t, running, "alice", nil), change(t, running, "alice", func(c *reconfig.Change) {
		c.Next.Limits.Sessions++
	})
	forged, renewed := change(t, running, "mallory", nil), renewal(t, running, 2, "r2 renewed")
	elsewhere := cluster(t, 1, 0)
	elsewhere.Limits.Sessions += 7
	for name, x := range map[string]struct {
		shown  changesBy
		links  int
		follow *reconfig.Document
	}{
		"nobody answers":              {nil, 1, nil},
		"one shows it":                {changesBy{"r1": good}, 1, nil},
		"two show it":                 {changesBy{"r1": good, "r3": good}, 1, good},
		"two show different ones":     {changesBy{"r1": good, "r3": other}, 1, nil},
		"a third one decides":         {changesBy{"r1": good, "r2": other, "r3": other}, 1, other},
		"no operator has signed it":   {changesBy{"r1": forged, "r3": forged}, 1, nil},
		"it takes part in its epoch":  {changesBy{"r1": good, "r3": good}, 3, nil},
		"it follows another epoch":    {sameOf(change(t, elsewhere, "alice", nil)), 1, nil},
		"a new key that is certified": {sameOf(renewed), 1, renewed},
	} {
		s := newSubject(t, running, nil)
		s.answers = shows(x.shown)
		out := s.looks(2, membership.Self{Connected: x.links})
		if (out.Follow == nil) != (x.follow == nil) || out.Follow != nil && out.Follow.Digest() != x.follow.Digest() {
			t.Errorf("%s: it follows %+v", name, out.Follow)
		}
	}
}

// sameOf has r1 and r3 show a change.
func sameOf(d *reconfig.Document) changesBy {
	return changesBy{"r1": d, "r3": d}
}

// TestSignaturesLeftOut: the digest of a change does not have its signatures. Whoever shows it without them keeps no
// replica from following the others, and nobody keeps it like that.
func TestSignaturesLeftOut(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	good, bare := change(t, running, "alice", nil), change(t, running, "", nil)
	if good.Digest() != bare.Digest() {
		t.Fatal("these are two changes")
	}
	for liar := 1; liar <= 3; liar++ {
		others := func(_ string, r *membership.Request) *membership.Answer {
			if r.Topic == membership.AskReport {
				return &membership.Answer{Report: &membership.Report{Epoch: 2, Newest: 1}}
			}
			if r.To.ID == liar {
				return &membership.Answer{Changes: []*reconfig.Document{bare}}
			}
			return &membership.Answer{Changes: []*reconfig.Document{good}}
		}
		s := newSubject(t, running, nil)
		s.answers = others
		if d := s.looks(minute, alone).Follow; d == nil || d.Check(running, alice) != nil {
			t.Errorf("r%d leaves out signatures, and r4 does not follow what is signed; it follows a change: %v", liar, d != nil)
		}
		s = newSubject(t, running, nil)
		s.answers = others
		s.looks(minute, membership.Self{Connected: 4, Ending: host.Ending{Decided: 5, Change: good.Digest()}})
		if d := s.changes.Find(good.Digest()); d == nil || d.Check(running, alice) != nil {
			t.Errorf("r%d leaves out signatures, and r4 does not keep what is signed; it keeps a change: %v", liar, d != nil)
		}
	}
}

// TestFollowsWithoutOperators: a replica whose folder does not say who may sign changes believes f+1 others. It still
// checks what replicas alone have to sign.
func TestFollowsWithoutOperators(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	forged := renewal(t, running, 2, "r2 renewed")
	forged.Change.Renewal.Certificate = make([]byte, 64)
	for name, x := range map[string]struct {
		d       *reconfig.Document
		follows bool
	}{
		"operators have signed it": {change(t, running, "alice", nil), true},
		"nobody has certified it":  {forged, false},
	} {
		s := newSubject(t, running, func(c *membership.Config) {
			c.Operators = func() (reconfig.Operators, error) { return reconfig.Operators{}, fs.ErrNotExist }
		})
		s.answers = shows(sameOf(x.d))
		if out := s.looks(1, alone); (out.Follow != nil) != x.follows {
			t.Errorf("%s: it follows %+v", name, out.Follow)
		}
	}
}

// TestFollowsSurvivors: operators have signed a change by which survivors go on, and perhaps have thought better
// of it. A replica that others show it follows only if f+1 members of both epochs have begun the next one.
func TestFollowsSurvivors(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	d := change(t, running, "alice", func(c *reconfig.Change) {
		c.Next.Limits = running.Limits
		c.Next.Replicas[2].PublicKey = public("r5") // r3 is lost
		c.Survivors = &reconfig.Survivors{Ordinal: 7, Digest: [32]byte{7}, Newest: 7, Form: reconfig.FormOf(running)}
		c.Next.Survivors = c.Survivors.Digest
	})
	for name, x := range map[string]struct {
		by      []string
		follows bool
	}{
		"a survivor has begun it":               {[]string{"r1"}, false},
		"two show it, one of them of its epoch": {[]string{"r1", "r3"}, false},
		"a survivor and a new member have":      {[]string{"r1", "r5"}, false},
		"two survivors have":                    {[]string{"r1", "r2"}, true},
	} {
		s, shown := newSubject(t, running, nil), changesBy{}
		for _, by := range x.by {
			shown[by] = d
		}
		s.answers = shows(shown)
		if out := s.looks(2, alone); (out.Follow != nil) != x.follows {
			t.Errorf("%s: it follows %+v", name, out.Follow)
		}
	}
}

// TestFollowsChains: all others have got new keys while a replica was away. Anybody may show it how. But f+1 of
// them have to say that the last epoch has begun, and prove the keys that they have there.
func TestFollowsChains(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	var chain []*reconfig.Document
	for at, id := running, 1; id <= 3; id++ {
		d := renewal(t, at, id, fmt.Sprintf("r%d renewed", id))
		chain, at = append(chain, d), d.Change.Next
	}
	last := chain[2]
	for name, x := range map[string]struct {
		proven  []string
		shown   []*reconfig.Document
		follows bool
	}{
		"nobody proves a key of the last epoch": {nil, chain, false},
		"one does":                              {[]string{"r1 renewed"}, chain, false},
		"two do":                                {[]string{"r1 renewed", "r3 renewed"}, chain, true},
		"a change is missing":                   {[]string{"r1 renewed", "r3 renewed"}, chain[1:], false},
	} {
		s, begun := newSubject(t, running, nil), changesBy{}
		for _, by := range x.proven {
			begun[by] = last
		}
		says := shows(begun)
		s.answers = func(by string, r *membership.Request) *membership.Answer {
			if r.Topic == membership.AskChain && by == "" {
				return &membership.Answer{Changes: x.shown}
			}
			return says(by, r)
		}
		out := s.looks(3, alone)
		if (out.Follow != nil) != x.follows {
			t.Errorf("%s: it follows %+v", name, out.Follow)
		}
		if before := s.changes.After(1); x.follows && len(before) != 2 {
			t.Errorf("%s: it has kept %d of the 2 changes before the last one", name, len(before))
		}
	}
}

// TestRemovedReplicaStays: a replica that hears of its removal has the state, and stays until all members of the next
// epoch have that.
func TestRemovedReplicaStays(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	d := change(t, running, "alice", func(c *reconfig.Change) { c.Next.Replicas[3].PublicKey = public("r5") })
	there, comes := membership.Report{Epoch: 2, Newest: 9}, membership.Report{Epoch: 2}
	for name, x := range map[string]struct {
		newest uint64
		last   membership.Report
		leaves bool
	}{
		"the new member has the state":  {5, there, true},
		"the new member has none":       {5, comes, false},
		"nobody can have it from there": {0, comes, true},
	} {
		s := newSubject(t, running, nil)
		next := shows(changesBy{"r1": d, "r2": d, "r3": d})
		where := reports(said{"r1": there, "r2": there, "r3": there, "r5": x.last})
		s.answers = func(by string, r *membership.Request) *membership.Answer {
			if r.Topic == membership.AskReport {
				return where(by, r)
			}
			return next(by, r)
		}
		if out := s.looks(2, membership.Self{Connected: 1, Newest: x.newest}); (out.Follow != nil) != x.leaves {
			t.Errorf("%s: it follows %+v", name, out.Follow)
		}
	}
}
