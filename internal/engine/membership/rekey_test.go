package membership_test

import (
	"errors"
	"io/fs"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
)

// forgetful is a replica that has forgotten what it signed.
var forgetful = membership.Self{Connected: 6, Forgetful: true}

// voters have replicas vote for a renewal. to is who was given the decision.
func voters(running config.Cluster, votes map[string]func(*reconfig.Document) reconfig.Vote, to *[]string) answering {
	return func(by string, r *membership.Request) *membership.Answer {
		switch vote := votes[by]; {
		case r.Topic == membership.AskVote && vote != nil:
			return &membership.Answer{Vote: vote(r.Renewal)}
		case r.Topic == membership.AskDecision:
			ballot, err := reconfig.NewBallot(running)
			if err != nil {
				return nil
			}
			if change, ok := ballot.Decides(r.Decision, 0); ok && change == r.Change {
				*to = append(*to, by)
			}
			return &membership.Answer{}
		}
		return nil
	}
}

// TestGetsNewKey: a replica that has forgotten what it signed has the others certify a new key for it. Votes that
// are none do not count. It gives the decision to all, for some may keep it to themselves.
func TestGetsNewKey(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 1)
	by := func(name string, id int) func(*reconfig.Document) reconfig.Vote {
		return func(d *reconfig.Document) reconfig.Vote { return reconfig.NewVote(key(name), running, id, d) }
	}
	another := renewal(t, running, 6, "r8")
	for name, x := range map[string]struct {
		last    func(*reconfig.Document) reconfig.Vote // r4's
		spare   func(*reconfig.Document) reconfig.Vote // r5's
		decided bool
	}{
		"r4 votes":                         {by("r4", 4), nil, true},
		"r4 does not answer":               {nil, nil, false},
		"r4 has another key":               {by("r5", 4), nil, false},
		"r4 has another key, and r5 votes": {by("r5", 4), by("r5", 5), true},
		"r4 repeats the vote of 1":         {by("r1", 1), nil, false},
		"r4 votes for another key": {func(*reconfig.Document) reconfig.Vote {
			return reconfig.NewVote(key("r4"), running, 4, another)
		}, nil, false},
	} {
		s, given := newSubject(t, running, nil), []string(nil)
		votes := map[string]func(*reconfig.Document) reconfig.Vote{"r1": by("r1", 1), "r2": by("r2", 2), "r3": by("r3", 3),
			"r4": x.last, "r5": x.spare}
		s.answers = voters(running, votes, &given)
		out := s.settle(forgetful)
		if out.State != membership.Rekeying || out.Announce == nil {
			t.Fatalf("%s: it is %s and asks for no new key", name, out.State)
		}
		s.Announced(renewal(t, running, 6, "r6 renewed"), nil)
		out = s.settle(forgetful)
		slices.Sort(given)
		want := []string(nil)
		if x.decided {
			want = []string{"r1", "r2", "r3", "r4", "r5"}
		}
		if !slices.Equal(given, want) {
			t.Errorf("%s: the decision is with %v; %s", name, given, out.Why)
		}
	}
}

// TestWaitsWhereNobodyGetsAKey: replicas that need new keys themselves do not vote. If there are too many, the
// replica says what operators can do.
func TestWaitsWhereNobodyGetsAKey(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	s := newSubject(t, running, nil)
	s.answers = reports(said{"r1": {Epoch: 1, Doing: string(membership.Rekeying)}})
	s.Announced(renewal(t, running, 4, "r4 renewed"), nil)
	if out := s.settle(forgetful); !strings.Contains(out.Why, "prime change --survivors") {
		t.Errorf("it says %q", out.Why)
	}
}

// TestWhoTheOperatorsAre: a replica whose folder does not say who may sign changes takes the word of f+1 others,
// and that there are none likewise. When it learns better, it begins anew.
func TestWhoTheOperatorsAre(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	none := membership.Report{Epoch: 1}
	right, wrong := none, none
	right.Operators = &alice
	wrong.Operators = &reconfig.Operators{Quorum: 1, Keys: alice.Keys[:0:0]}
	wrong.Operators.Keys = append(wrong.Operators.Keys, public("mallory"))
	unreadable := errors.New("the file is damaged")
	for name, x := range map[string]struct {
		folder error
		others said
		want   *reconfig.Operators
	}{
		"the folder says so":         {nil, said{"r1": wrong, "r2": wrong}, &alice},
		"nobody answers":             {fs.ErrNotExist, nil, nil},
		"one names some":             {fs.ErrNotExist, said{"r1": wrong}, nil},
		"one names others":           {fs.ErrNotExist, said{"r1": wrong, "r2": right, "r3": right}, &alice},
		"one says that none are":     {fs.ErrNotExist, said{"r1": none, "r2": right}, nil},
		"two say that none are":      {fs.ErrNotExist, said{"r1": none, "r2": none}, &reconfig.Operators{}},
		"the folder cannot be read":  {unreadable, said{"r1": right, "r2": right}, nil},
		"they disagree, two of them": {fs.ErrNotExist, said{"r1": wrong, "r2": right}, nil},
	} {
		s := newSubject(t, running, func(c *membership.Config) {
			c.Operators = func() (reconfig.Operators, error) { return alice, x.folder }
		})
		s.answers = reports(x.others)
		out := s.settle(forgetful)
		if (out.Announce == nil) != (x.want == nil) ||
			x.want != nil && string(out.Announce.Encode()) != string(x.want.Encode()) {
			t.Errorf("%s: they are %+v", name, out.Announce)
		}
		if name != "two say that none are" {
			continue
		}
		s.Announced(renewalUnder(t, running, *x.want, 4, "r4 renewed"), nil)
		s.answers, s.now = reports(said{"r2": right, "r3": right}), s.now.Add(2*membership.AnswerTime)
		if out = s.settle(forgetful); out.Announce == nil || out.Announce.Quorum != 1 {
			t.Errorf("two others know better, and it keeps its change: %+v", out.Announce)
		}
	}
}

// TestOldVotesAreRequestedAgain: r1 and r2 vote while r3 is down. When r3 returns, r1 could no longer end the epoch, so
// its earlier vote must not complete a certificate.
func TestOldVotesAreRequestedAgain(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	votes := map[string]func(*reconfig.Document) reconfig.Vote{}
	vote := func(name string, id int) {
		votes[name] = func(d *reconfig.Document) reconfig.Vote { return reconfig.NewVote(key(name), running, id, d) }
	}
	s, given := newSubject(t, running, nil), []string(nil)
	s.answers = voters(running, votes, &given)
	vote("r1", 1)
	vote("r2", 2)
	s.settle(forgetful)
	s.Announced(renewal(t, running, 4, "r4 renewed"), nil)
	s.settle(forgetful)

	s.now = s.now.Add(membership.VoteLife + 1)
	delete(votes, "r1")
	vote("r3", 3)
	if s.looks(3, forgetful); len(given) > 0 {
		t.Fatalf("a certificate with an old vote went to %v", given)
	}
	vote("r1", 1)
	if out := s.looks(3, forgetful); len(given) == 0 {
		t.Errorf("no certificate after r1 has voted again: %s", out.Why)
	}
}
