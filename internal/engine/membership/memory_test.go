package membership_test

import (
	"cmp"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/group"
)

// TestConfirmsMemory: whoever may have forgotten something waits until enough others of its epoch have answered.
// Silence is no answer.
func TestConfirmsMemory(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	nothing := membership.Report{Epoch: 1, Heard: make([]uint64, 4), At: &host.Position{}}
	heard := nothing
	heard.Heard = []uint64{0, 0, 0, 3}
	later := nothing
	later.Epoch = 2
	for name, x := range map[string]struct {
		others said
		want   host.Verdict
	}{
		"nobody answers":            {nil, host.Undecided},
		"one has heard nothing":     {said{"r1": nothing}, host.Undecided},
		"two have heard nothing":    {said{"r1": nothing, "r2": nothing}, host.Complete},
		"one is in another epoch":   {said{"r1": nothing, "r2": later}, host.Undecided},
		"two have heard something":  {said{"r1": heard, "r2": heard}, host.Forgotten},
		"one has, and may be lying": {said{"r1": heard, "r2": nothing, "r3": nothing}, host.Complete},
	} {
		s := newSubject(t, running, nil)
		s.answers = reports(x.others)
		memory := host.Memory{Self: 4, Group: group.MustNew(1, 0), New: true}
		out := s.settle(membership.Self{Connected: 4, Memory: &memory})
		if out.Memory != x.want || out.State != membership.Confirming {
			t.Errorf("%s: it is %s, verdict %d, want %d", name, out.State, out.Memory, x.want)
		}
	}
}

// TestOldAnswersDoNotCount: what others have said some time ago is not what they would say now.
func TestOldAnswersDoNotCount(t *testing.T) {
	t.Parallel()
	s := newSubject(t, cluster(t, 1, 0), nil)
	memory := host.Memory{Self: 4, Group: group.MustNew(1, 0), New: true}
	self := membership.Self{Connected: 4, Memory: &memory}
	nothing := membership.Report{Epoch: 1, Heard: make([]uint64, 4), At: &host.Position{}}
	for _, by := range []string{"r1", "r2"} {
		s.answers = reports(said{by: nothing})
		if out := s.settle(self); out.Memory != host.Undecided {
			t.Fatalf("%s has answered, and nobody else lately: verdict %d", by, out.Memory)
		}
		s.now = s.now.Add(membership.AnswerTime + 1)
	}
	s.answers = reports(said{"r1": nothing, "r3": nothing})
	if out := s.settle(self); out.Memory != host.Complete {
		t.Errorf("two have answered: verdict %d", out.Memory)
	}
}

// TestDoubtsAreTold: a replica that asks itself whether it has forgotten something tells others that it does.
// Replicas of release 2 must not count what it says.
func TestDoubtsAreTold(t *testing.T) {
	t.Parallel()
	said := host.Witness{Replica: 2, Heard: []uint64{1, 2, 3, 4}, At: &host.Position{View: 1}}
	for name, x := range map[string]struct {
		asks, doubts bool // doubts: it has executed nothing since it asked
		old          membership.State
		want         bool
	}{
		"it is certain":                       {want: false},
		"it asks itself":                      {asks: true, doubts: true, want: true},
		"it did, and has executed nothing":    {doubts: true, want: true},
		"release 2 while it runs":             {old: membership.Running, want: false},
		"release 2 while it does not run yet": {old: membership.Joining, want: true},
	} {
		w, r := said, membership.Report{Doing: string(x.old)}
		if w.Doubts = x.doubts; x.old != "" {
			w.At = nil
		}
		membership.Testify(&r, w, x.asks)
		got := membership.WitnessOf(&r, 2)
		if got.Doubts != x.want || len(got.Heard) != 4 || (r.Heard == nil) != x.asks {
			t.Errorf("%s: %+v says %+v", name, r, got)
		}
	}
}

// TestJoinsWithTheStateOfMany: a replica without the state of its epoch begins with one that f+1 others have.
func TestJoinsWithTheStateOfMany(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	at := func(epoch uint32, ordinal uint64) membership.Report {
		c := running
		c.Epoch = epoch
		return membership.Report{Epoch: epoch, Newest: ordinal, Digest: [32]byte{byte(ordinal)}, Began: 3,
			BeganDigest: [32]byte{3}, Config: c.Digest()}
	}
	former := running
	former.Epoch = 0
	ended := at(0, 5)
	ended.Ending = 5
	forked, endedFork := at(1, 7), ended
	forked.Config[0]++
	endedFork.Config[0]++
	for name, x := range map[string]struct {
		others said
		whole  bool
		former *config.Cluster
		want   uint64
	}{
		"nobody answers":                     {nil, false, nil, 0},
		"one has a state":                    {said{"r1": at(1, 7)}, false, nil, 0},
		"two have different ones":            {said{"r1": at(1, 7), "r2": at(1, 8)}, false, nil, 0},
		"two have the same":                  {said{"r1": at(1, 7), "r2": at(1, 8), "r3": at(1, 8)}, false, nil, 8},
		"two have one of another epoch":      {said{"r1": at(2, 7), "r2": at(2, 7)}, false, nil, 0},
		"its application needs all records":  {said{"r1": at(1, 7), "r2": at(1, 8)}, true, nil, 3},
		"two have ended the epoch before":    {said{"r1": ended, "r2": ended}, false, &former, 5},
		"two have another configuration":     {said{"r1": forked, "r2": forked}, false, &former, 0},
		"two have ended another one":         {said{"r1": endedFork, "r2": endedFork}, false, &former, 0},
		"one has":                            {said{"r1": ended}, false, &former, 0},
		"two are still in the one before":    {said{"r1": at(0, 5), "r2": at(0, 5)}, false, &former, 0},
		"one has ended it, and one has come": {said{"r1": ended, "r2": at(1, 5)}, false, &former, 5},
	} {
		s := newSubject(t, running, func(c *membership.Config) { c.Whole, c.Former = x.whole, x.former })
		s.answers = reports(x.others)
		out := s.settle(membership.Self{Connected: 4, Stateless: true})
		if out.Fetch.Ordinal != x.want || x.want > 0 && out.Fetch.Digest[0] != byte(x.want) {
			t.Errorf("%s: it fetches %+v, want ordinal %d", name, out.Fetch, x.want)
		}
	}
}

// TestJoinsSurvivors: where survivors have begun the epoch, their change names the state. A new member takes no other
// change for that one.
func TestJoinsSurvivors(t *testing.T) {
	t.Parallel()
	before := cluster(t, 1, 0)
	survivors := func(ordinal uint64, signer string) *reconfig.Document {
		return change(t, before, signer, func(c *reconfig.Change) {
			c.Survivors = &reconfig.Survivors{Ordinal: ordinal, Digest: [32]byte{byte(ordinal)}, Newest: 9,
				Form: reconfig.FormOf(before)}
			c.Next.Survivors = c.Survivors.Digest
		})
	}
	good := survivors(7, "alice")
	for name, x := range map[string]struct {
		shown changesBy
		want  uint64
	}{
		"nobody shows it":            {nil, 0},
		"one shows what began it":    {changesBy{"r1": good}, 7},
		"one shows a withdrawn one":  {changesBy{"r1": survivors(6, "alice")}, 0},
		"one has signed it himself":  {changesBy{"r1": survivors(7, "mallory")}, 0},
		"a liar answers, and others": {changesBy{"r1": survivors(6, "alice"), "r3": good}, 7},
	} {
		s := newSubject(t, good.Change.Next, nil)
		s.answers = shows(x.shown)
		if out := s.settle(membership.Self{Connected: 4, Stateless: true}); out.Fetch.Ordinal != x.want {
			t.Errorf("%s: it fetches %+v, want ordinal %d", name, out.Fetch, x.want)
		}
	}
}

// TestRollbackCheck: a directory that appears intact is given up only on the word of f+1 peers of its epoch, and
// missing answers delay the start only while they could matter, and until the deadline.
func TestRollbackCheck(t *testing.T) {
	t.Parallel()
	same := membership.Report{Epoch: 1, Heard: []uint64{9, 9, 9, 3}, At: &host.Position{View: 7, Ordered: 90}}
	more := membership.Report{Epoch: 1, Heard: []uint64{9, 9, 9, 4}}
	later, replays := membership.Report{Epoch: 2, Heard: more.Heard}, membership.Report{Epoch: 1}
	other, digest := more, cluster(t, 1, 0).Digest()
	same.Config, more.Config, replays.Config, other.Config = digest, digest, digest, membership.Digest{1}
	for name, c := range map[string]struct {
		others said
		want   host.Verdict
	}{
		"no answer":                {nil, host.Undecided},
		"two are only ahead":       {said{"r1": same, "r2": same}, host.Complete},
		"two have heard more":      {said{"r1": more, "r2": same, "r3": more}, host.Forgotten},
		"one claims more":          {said{"r1": more, "r2": same, "r3": same}, host.Complete},
		"the last one decides":     {said{"r1": more, "r2": same}, host.Undecided},
		"two replay their logs":    {said{"r1": replays, "r2": replays, "r3": same}, host.Undecided},
		"counts of another epoch":  {said{"r1": later, "r2": later}, host.Undecided},
		"another configuration":    {said{"r1": other, "r2": other}, host.Complete},
		"one claims a later epoch": {said{"r1": later, "r2": same}, host.Complete},
	} {
		s := newSubject(t, cluster(t, 1, 0), nil)
		s.answers = reports(c.others)
		s.now = s.now.Add(time.Minute) // the replay does not count
		deadline := s.now.Add(membership.StaleCheckTime)
		self := membership.Self{Connected: 4, Memory: &host.Memory{Self: 4, Said: 3, Intact: true}}
		out := s.settle(self)
		if out.Memory != c.want {
			t.Errorf("%s: verdict %d, want %d", name, out.Memory, c.want)
		}
		for out.Memory == host.Undecided && s.now < deadline {
			s.now = out.Wake
			out = s.settle(self)
		}
		if c.want == host.Undecided && (out.Memory != host.Assumed || s.now != deadline) {
			t.Errorf("%s: verdict %d at %v, want a start at %v", name, out.Memory, s.now, deadline)
		}
	}
}

// TestRollbackCheckFollows: a replica whose epoch is over enters the next one before its check lets it sign.
func TestRollbackCheckFollows(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	s, next := newSubject(t, running, nil), shows(sameOf(change(t, running, "alice", nil)))
	s.answers = func(by string, r *membership.Request) *membership.Answer {
		return cmp.Or(next(by, r), &membership.Answer{Report: &membership.Report{Epoch: 2}})
	}
	out := s.settle(membership.Self{Connected: 1, Memory: &host.Memory{Self: 4, Intact: true}})
	if out.Follow == nil || out.Memory != host.Undecided {
		t.Errorf("got %+v, want it to follow without a verdict", out)
	}
}
