package membership_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
)

// forcedPair returns a forced reconfiguration after ordinal 7 that replaces r3 by r5, without and with its completion.
func forcedPair(t *testing.T, running config.Cluster, signer string,
	edits ...func(*reconfig.Change)) (accepted, completed *reconfig.Document) {
	t.Helper()
	d, submission, err := reconfig.NewForced(change(t, running, "", func(c *reconfig.Change) {
		c.Next.Replicas[2].PublicKey = public("r5")
		c.Survivors = &reconfig.Survivors{Ordinal: 7, Digest: [32]byte{7}, Newest: 7, Form: reconfig.FormOf(running)}
		for _, edit := range edits {
			edit(c)
		}
	}).Change, [32]byte{1})
	if err != nil {
		t.Fatal(err)
	}
	d.Sign(key(signer))
	return d, d.WithCompletion(submission.Complete())
}

// presentedBy has r1 show a change to any request, and the given replicas confirm it under their keys.
func presentedBy(d *reconfig.Document, confirming ...string) answering {
	shown := changesBy{}
	for _, by := range confirming {
		shown[by] = d
	}
	return func(by string, r *membership.Request) *membership.Answer {
		if by == "" && r.To.ID == 1 {
			return &membership.Answer{Changes: []*reconfig.Document{d}}
		}
		return shows(shown)(by, r)
	}
}

func TestFollowsCompletion(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	accepted, completed := forcedPair(t, running, "alice")
	_, forged := forcedPair(t, running, "mallory")
	beyond, replaying, quorum := alone, alone, membership.Self{Connected: 3, Linked: group.SetOf(2, 3)}
	beyond.Executed, replaying.Replaying = 8, true
	for name, x := range map[string]struct {
		self    membership.Self
		answers answering
		follows bool
	}{
		"one survivor":                 {alone, presentedBy(accepted, "r1", "r5"), false},
		"one survivor, completed":      {alone, presentedBy(completed, "r1", "r5"), true},
		"f members of the new epoch":   {alone, presentedBy(completed, "r1"), false},
		"not signed by the operators":  {alone, presentedBy(forged, "r1", "r5"), false},
		"two survivors":                {alone, presentedBy(accepted, "r1", "r2"), true},
		"beyond the change":            {beyond, presentedBy(accepted, "r1", "r2"), false},
		"beyond the change, completed": {beyond, presentedBy(completed, "r1", "r5"), true},
		"during the replay":            {replaying, presentedBy(completed, "r1", "r2"), false},
		"with a quorum":                {quorum, presentedBy(accepted, "r1", "r2"), false},
		"with a quorum, completed":     {quorum, presentedBy(completed, "r1", "r5"), true},
	} {
		s := newSubject(t, running, nil)
		s.answers = x.answers
		if out := s.looks(6, x.self); (out.Follow != nil) != x.follows {
			t.Errorf("%s: follows %v, want %v", name, out.Follow != nil, x.follows)
		}
	}
}

// A Byzantine peer without a link gets to send one document in 15 seconds, and one chain if it has an abandoned change.
func TestProbesArePaced(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	accepted, _ := forcedPair(t, running, "alice")
	_, forged := forcedPair(t, running, "mallory")
	_, later := forcedPair(t, accepted.Change.Next, "alice")
	for d, chains := range map[*reconfig.Document]int{accepted: 5, forged: 0, later: 0} {
		s, requests := newSubject(t, running, nil), map[bool]int{}
		s.answers = func(by string, r *membership.Request) *membership.Answer {
			requests[r.Topic == membership.AskChain]++
			return presentedBy(d)(by, r)
		}
		s.looks(minute, membership.Self{Connected: 3, Linked: group.SetOf(2, 3)})
		if requests[false] != 5 || requests[true] != chains {
			t.Errorf("%d probes and %d chains in a minute, want 5 and %d", requests[false], requests[true], chains)
		}
	}
}

// r4 has a quorum in epoch 1, and finds a chain at the address of r1.
func TestProbeReadsChain(t *testing.T) {
	t.Parallel()
	type chain = []*reconfig.Document
	running := cluster(t, 1, 0)
	first, _ := forcedPair(t, running, "alice")
	next := first.Change.Next
	incomplete, second := forcedPair(t, next, "alice")
	_, forged := forcedPair(t, next, "mallory")
	ordinary := change(t, next, "alice", func(c *reconfig.Change) { c.Next.Survivors = [32]byte{} })
	rotation := renewal(t, next, 1, "r1 renewed")
	_, third := forcedPair(t, rotation.Change.Next, "alice")
	_, replacing := forcedPair(t, running, "alice", func(c *reconfig.Change) {
		c.Next.Replicas[0].PublicKey = public("r6")
	})
	keyless := change(t, running, "alice", func(c *reconfig.Change) { *c = first.Change })
	for name, x := range map[string]struct {
		shown           chain
		keys            []string // that confirm it
		follows, starts bool
	}{
		"a later completion":       {chain{first, second}, []string{"r1", "r5"}, true, false},
		"only the survivor runs":   {chain{first, rotation, third}, []string{"r1 renewed"}, false, false},
		"a forged completion":      {chain{first, forged}, []string{"r1", "r2"}, false, true},
		"no completion":            {chain{first, incomplete}, []string{"r1", "r2"}, false, true},
		"only a rotation":          {chain{first, rotation}, []string{"r1 renewed", "r2"}, false, true},
		"an ordinary change":       {chain{first, ordinary}, []string{"r1", "r2"}, true, false},
		"one witness":              {chain{first, ordinary}, []string{"r1", "r5"}, false, true},
		"only new members":         {chain{replacing}, []string{"r5", "r6"}, true, false},
		"only a removed member":    {chain{replacing}, []string{"r1"}, false, true},
		"release 5":                {chain{keyless}, []string{"r1", "r2"}, false, true},
		"release 5, then a change": {chain{keyless, ordinary}, []string{"r1", "r2"}, true, false},
		"a gap":                    {chain{second}, []string{"r1", "r5"}, false, true},
	} {
		s, starting := newSubject(t, running, nil), newSubject(t, running, nil)
		s.answers = servedBy(x.shown, x.keys...)
		out := s.looks(minute/2, membership.Self{Connected: 3, Linked: group.SetOf(2, 3)})
		if (out.Follow == x.shown[len(x.shown)-1]) != x.follows || out.Unwitnessed == x.follows {
			t.Errorf("%s: follows %v, warns %v", name, out.Follow != nil, out.Unwitnessed)
		}
		starting.answers = s.answers
		out = starting.looks(3, membership.Self{Connected: 3, Memory: &host.Memory{Self: 4, Intact: true}})
		if (out.Memory != host.Undecided) != x.starts {
			t.Errorf("%s: verdict %v at the start", name, out.Memory)
		}
	}
}

// Only a genuine completion keeps a replica from starting in its epoch.
func TestCompletionHoldsTheStart(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	accepted, completed := forcedPair(t, running, "alice")
	_, forged := forcedPair(t, running, "mallory")
	for i, d := range []*reconfig.Document{accepted, forged, completed} {
		s := newSubject(t, running, nil)
		s.answers = presentedBy(d)
		out := s.looks(3, membership.Self{Connected: 3, Memory: &host.Memory{Self: 4, Intact: true}})
		if (out.Memory == host.Undecided) != (d == completed) {
			t.Errorf("document %d: verdict %v", i, out.Memory)
		}
	}
}

// A new member takes a forced reconfiguration from a single peer only with the completion, and otherwise adds it later.
func TestNewMemberNeedsCompletion(t *testing.T) {
	t.Parallel()
	accepted, completed := forcedPair(t, cluster(t, 1, 0), "alice")
	for i, shown := range []changesBy{{"r1": accepted}, {"r1": completed}, {"r1": accepted, "r2": accepted}} {
		s := newSubject(t, accepted.Change.Next, nil)
		s.answers = shows(shown)
		joining := membership.Self{Connected: 4, Stateless: true}
		if out := s.settle(joining); (out.Fetch.Ordinal == 7) != (i > 0) {
			t.Errorf("case %d: it fetches ordinal %d", i, out.Fetch.Ordinal)
		}
		s.answers = shows(changesBy{"r2": completed})
		if s.looks(6, joining); !s.changes.Served(1)[0].Completed() {
			t.Errorf("case %d: it has not fetched the completion", i)
		}
	}
}

func TestNoOfferDuringReplay(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	d, _ := forcedPair(t, running, "alice")
	err := newSubject(t, running, nil).Config().CheckOffer(d, membership.Progress{Replaying: true}, time.Time{})
	if !errors.Is(err, membership.ErrReplaying) {
		t.Errorf("%v, want ErrReplaying", err)
	}
}

// A Byzantine peer may have shown a chain without the completion of an earlier epoch.
func TestFetchesEarlierCompletion(t *testing.T) {
	t.Parallel()
	accepted, completed := forcedPair(t, cluster(t, 1, 0), "alice")
	rotation := renewal(t, accepted.Change.Next, 1, "r1 renewed")
	s := newSubject(t, rotation.Change.Next, nil)
	if err := errors.Join(s.changes.Begin(accepted), s.changes.Begin(rotation)); err != nil {
		t.Fatal(err)
	}
	s.answers = shows(changesBy{"r2": completed})
	if s.looks(1, membership.Self{Connected: 4}); !s.changes.Served(1)[0].Completed() {
		t.Error("it has not fetched the completion")
	}
}

// A peer that enters the epoch later closes its connections, and the epoch may end before the next probe period.
func TestRepeatsFailedRequestForCompletion(t *testing.T) {
	t.Parallel()
	accepted, completed := forcedPair(t, cluster(t, 1, 0), "alice")
	rotation := renewal(t, accepted.Change.Next, 1, "r1 renewed")
	for name, c := range map[string]struct {
		failsUntil   time.Duration
		shown        *reconfig.Document
		wantRequests int
		wantStored   bool
	}{
		"a closed connection": {time.Millisecond, completed, 2, true},
		"a late peer":         {2 * time.Second, completed, 8, true},
		"the next period":     {10 * time.Second, completed, 9, true},
		"a dead peer":         {time.Hour, completed, 16, false},
		"no completion":       {0, accepted, 2, false},
	} {
		s := newSubject(t, rotation.Change.Next, func(cfg *membership.Config) {
			if err := errors.Join(cfg.Changes.Begin(accepted), cfg.Changes.Begin(rotation)); err != nil {
				t.Fatal(err)
			}
		})
		requests := 0
		s.answers = func(by string, r *membership.Request) *membership.Answer {
			if by != "r2" || r.Topic != membership.AskNext || r.Epoch != 1 {
				return nil
			}
			requests++
			if s.now < clock.Instant(c.failsUntil) {
				return nil
			}
			return &membership.Answer{Changes: []*reconfig.Document{c.shown}}
		}
		for s.now < clock.Instant(30*time.Second) { // two probe periods
			s.now = s.settle(membership.Self{Connected: 4}).Wake
		}
		if stored := s.changes.Served(1)[0].Completed(); stored != c.wantStored || requests != c.wantRequests {
			t.Errorf("%s: stored = %t after %d requests, want %t after %d", name, stored, requests, c.wantStored,
				c.wantRequests)
		}
	}
}

// The running epoch began with a checkpoint of rules 7, and the survivor has executed nothing since.
func TestCompletionDependsOnNextRules(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		running, next  int
		keyless, waits bool
	}{
		"an old checkpoint":      {8, 8, false, true},
		"raised rules":           {7, 8, false, true},
		"survivors of release 5": {7, 7, false, false},
		"a file of release 5":    {7, 7, true, false},
	} {
		running, beyond := cluster(t, 1, 0), alone
		running.Epoch, running.Rules, running.Survivors, beyond.Executed = 2, x.running, [32]byte{7}, 1000
		d, _ := forcedPair(t, running, "alice", func(c *reconfig.Change) { c.Survivors.Form.Rules, c.Next.Rules = 7, x.next })
		if x.keyless {
			d = change(t, running, "alice", func(c *reconfig.Change) { *c = d.Change })
		}
		absent, added := newSubject(t, running, nil), newSubject(t, d.Change.Next, nil)
		absent.answers, added.answers = presentedBy(d, "r1", "r2"), shows(changesBy{"r1": d})
		follows := absent.looks(6, beyond).Follow != nil
		joins := added.settle(membership.Self{Connected: 4, Stateless: true}).Fetch.Ordinal == 7
		var ledger succession.Ledger
		ledger.Record([]*reconfig.Document{d}, []*config.Cluster{&running}, key("r1"))
		roster, _ := ledger.At(3)
		if signs := roster.SignedBy(public("r1")); follows == x.waits || joins == x.waits || signs == x.waits {
			t.Errorf("%s: follows %v, joins %v, signs %v; want %v", name, follows, joins, signs, !x.waits)
		}
	}
}

// A change lowers f from 2 to 1, with a checkpoint from a time of f = 1. The replica has an earlier document, so it
// does not wait for admission.
func TestOriginUsesFormerF(t *testing.T) {
	t.Parallel()
	_, earlier := forcedPair(t, cluster(t, 1, 0), "alice", func(c *reconfig.Change) {
		c.Next.F, c.Next.Replicas = 2, cluster(t, 2, 0).Replicas
	})
	d, _ := forcedPair(t, earlier.Change.Next, "alice", func(c *reconfig.Change) {
		c.Next.F, c.Next.FormerF, c.Next.Replicas, c.Survivors.Form.F = 1, 2, c.Next.Replicas[:4], 1
		c.Next.Replicas[2].PublicKey = public("r8")
	})
	for _, shown := range []changesBy{{"r1": d, "r2": d}, {"r1": d, "r2": d, "r8": d}} {
		s := newSubject(t, d.Change.Next, nil)
		if err := s.changes.Begin(earlier); err != nil {
			t.Fatal(err)
		}
		s.answers = shows(shown)
		if out := s.settle(membership.Self{Connected: 4, Stateless: true}); (out.Fetch.Ordinal == 7) != (len(shown) > 2) {
			t.Errorf("with %d peers, it fetches ordinal %d", len(shown), out.Fetch.Ordinal)
		}
	}
}

// startAgainst runs the bounded check of r4 for up to a minute, and returns its last output. r2 and r3 report that they
// are in the given state. r1 serves a chain, which r5 and r6 confirm. Both the chain and the confirmations are delayed.
func (s *subject) startAgainst(chain []*reconfig.Document, delay time.Duration, peers membership.State,
	ending host.Ending) (out membership.Output) {
	self := membership.Self{Connected: 3, Ending: ending, Memory: &host.Memory{Self: 4, Intact: true}}
	const tick = 100 * time.Millisecond
	due := map[time.Duration][]func(){}
	for ; s.now.Sub(0) < time.Minute; s.now = s.now.Add(tick) {
		for _, deliver := range due[s.now.Sub(0)] {
			deliver()
		}
		if out = *s.Step(s.now, self); out.Follow != nil || out.Memory != host.Undecided {
			break
		}
		for _, r := range out.Ask {
			a, takes, by := membership.Answer{}, tick, names[r.To.Key]
			i := slices.IndexFunc(chain, func(d *reconfig.Document) bool { return d.Change.Epoch > r.Epoch })
			switch {
			case r.Topic == membership.AskReport && by == "r1":
				a.Report = &membership.Report{Epoch: chain[len(chain)-1].Change.Epoch}
			case r.Topic == membership.AskReport:
				a.Report = &membership.Report{Epoch: 1, Config: s.Config().Cluster.Digest(), Doing: string(peers)}
				a.Report.Heard = slices.Grow(a.Report.Heard, 4)[:4]
			case i < 0 || r.To.ID != 1 && by != "r5":
				a.Err = errSilent
			case r.Topic == membership.AskChain:
				a.Changes, takes = chain[i:], delay
			case r.Topic == membership.AskNext:
				if a.Changes = chain[i : i+1]; by != "" {
					takes = delay
				}
			}
			at := s.now.Sub(0) + takes
			due[at] = append(due[at], func() { s.Answered(s.now, r.Question, a) })
		}
	}
	return out
}

func TestStartExaminesChain(t *testing.T) {
	t.Parallel()
	type chain = []*reconfig.Document
	running := cluster(t, 1, 0)
	thenForced := func(d *reconfig.Document, signer string) chain {
		_, completed := forcedPair(t, d.Change.Next, signer, func(c *reconfig.Change) { c.Operators = d.Change.Operators })
		return chain{d, completed}
	}
	forced, _ := forcedPair(t, running, "alice")
	_, replacing := forcedPair(t, running, "alice", func(c *reconfig.Change) {
		c.Next.Replicas[0].PublicKey = public("r6")
	})
	ordinary, rotation := change(t, running, "alice", nil), renewal(t, running, 1, "r1 renewed")
	invented := chain{rotation, renewal(t, rotation.Change.Next, 1, "r8")}
	handover := change(t, running, "alice", func(c *reconfig.Change) {
		c.Operators.Keys = append(c.Operators.Keys[:0:0], public("mallory"))
	})
	const fast, slow, never = 100 * time.Millisecond, 2 * time.Second, time.Hour
	for name, x := range map[string]struct {
		shown  chain
		delay  time.Duration
		peers  membership.State
		ending host.Ending
		starts time.Duration // 0: it follows the chain instead
	}{
		"slow chain":        {shown: thenForced(forced, "alice"), delay: slow},
		"slow witnesses":    {shown: chain{replacing}, delay: slow},
		"behind a change":   {shown: thenForced(ordinary, "alice"), delay: slow},
		"behind a rotation": {shown: thenForced(rotation, "alice"), delay: fast},
		"slow, behind a decision": {shown: thenForced(rotation, "alice"), delay: slow,
			ending: host.Ending{Decided: 5, Change: rotation.Digest()}},
		"slowest answers":     {shown: thenForced(ordinary, "alice"), delay: 4800 * time.Millisecond},
		"other operators":     {shown: thenForced(handover, "mallory"), delay: fast, starts: time.Second},
		"one epoch ahead":     {shown: chain{ordinary}, delay: never, starts: 2 * fast},
		"invented rotations":  {shown: invented, delay: never, starts: time.Second},
		"abandoned":           {shown: chain{forced}, delay: slow, starts: slow + 2*fast},
		"withheld":            {shown: chain{forced}, delay: never, starts: 10 * time.Second},
		"withheld, peers run": {shown: chain{forced}, delay: never, peers: membership.Running, starts: fast},
	} {
		s := newSubject(t, running, nil)
		out := s.startAgainst(x.shown, x.delay, x.peers, x.ending)
		if follows := out.Follow == x.shown[len(x.shown)-1]; follows != (x.starts == 0) ||
			!follows && s.now.Sub(0) != x.starts {
			t.Errorf("%s: after %v, follows %v with verdict %v", name, s.now.Sub(0), follows, out.Memory)
		}
	}
}

func TestWarnsOfUnverifiedForcedChange(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	_, d := forcedPair(t, running, "bob")
	s := newSubject(t, running, nil)
	s.answers = presentedBy(d, "r1", "r5")
	out := s.looks(minute/2, membership.Self{Connected: 3, Linked: group.SetOf(2, 3)})
	if out.Follow != nil || !out.Unwitnessed {
		t.Errorf("follows %v, warns %v", out.Follow != nil, out.Unwitnessed)
	}
}

// A Byzantine r2 claims the next epoch without showing its document, so f+1 peers seem to be ahead.
func TestFalseEpochDoesNotHideForcedChange(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	first := change(t, running, "alice", nil)
	_, second := forcedPair(t, first.Change.Next, "alice")
	s := newSubject(t, running, nil)
	s.answers = func(by string, r *membership.Request) *membership.Answer {
		chain := []*reconfig.Document{first, second}[min(max(r.Epoch, 1)-1, 2):]
		switch {
		case r.Topic == membership.AskReport:
			report := &membership.Report{Epoch: map[string]uint32{"r1": 3, "r2": 2, "r3": 1}[by], Doing: "starting"}
			report.Heard = slices.Grow(report.Heard, 4)[:4]
			return &membership.Answer{Report: report}
		case len(chain) == 0 || r.To.ID != 1 && by != "r5":
			return nil
		case r.Topic == membership.AskNext:
			chain = chain[:1]
		}
		return &membership.Answer{Changes: chain}
	}
	out := s.settle(membership.Self{Connected: 3, Memory: &host.Memory{Self: 4, Intact: true}})
	if out.Follow != second {
		t.Errorf("the replica does not follow the forced change; verdict %v", out.Memory)
	}
}
