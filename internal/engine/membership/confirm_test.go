package membership_test

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
)

// TestServesOnlyConfirmedChanges has r1, which answers first, show a returning replica a rotation with a false address.
// The replica always continues. It serves the true rotation if that is confirmed, and otherwise none.
func TestServesOnlyConfirmedChanges(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		rules           int
		r3HasIt, served bool
	}{{6, true, true}, {6, false, false}, {7, false, true}} {
		running := cluster(t, 1, 0)
		if l := &running.Limits; x.rules == 6 {
			running.Rules, l.OriginRate, l.ProposalRate, l.CheckpointInterval = 6, 0, 0, 0
		}
		first := renewal(t, running, 1, "r1 renewed")
		last := renewal(t, first.Change.Next, 2, "r2 renewed")
		c := first.Change
		c.Next.Replicas = slices.Clone(c.Next.Replicas)
		c.Next.Replicas[2].ClientAddress = "127.0.0.1:9"
		altered, err := reconfig.NewDocument(c)
		if err != nil {
			t.Fatal(err)
		}
		chains := map[int][]*reconfig.Document{1: {altered, last}, 2: {first, last}, 3: {last}}
		if x.r3HasIt {
			chains[3] = chains[2]
		}
		s, begun := newSubject(t, running, nil), shows(changesBy{"r2 renewed": last, "r3": last})
		s.answers = func(by string, r *membership.Request) *membership.Answer {
			if r.Topic == membership.AskChain {
				return &membership.Answer{Changes: chains[r.To.ID]}
			}
			return begun(by, r)
		}
		if out := s.looks(3, alone); out.Follow != last {
			t.Fatalf("%+v: the replica does not continue", x)
		}
		want := []*reconfig.Document{last}
		if x.served {
			want = chains[2]
		}
		if err := s.changes.Begin(last); err != nil || len(s.changes.After(0)) != 2 {
			t.Errorf("%+v: the chain is incomplete: %v", x, err)
		}
		if got := s.changes.Served(0); !slices.Equal(got, want) {
			t.Errorf("%+v: serves %d changes, want %d; the altered one: %v", x, len(got), len(want), got[0] == altered)
		}
	}
}

// TestWaitForConfirmationEnds checks that open questions delay a returning replica by one AnswerTime at most.
func TestWaitForConfirmationEnds(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	first := change(t, running, "alice", nil)
	last := renewal(t, first.Change.Next, 2, "r2 renewed")
	s, begun := newSubject(t, running, nil), shows(changesBy{"r2 renewed": last, "r3": last})
	var waited time.Duration // since the replica first asked for confirmation
	for range 60 {
		s.now = s.now.Add(time.Second)
		out := *s.Step(s.now, alone)
		if out.Follow != nil {
			break
		}
		confirming := waited > 0
		for _, r := range slices.Clone(out.Ask) {
			switch a := begun(names[r.To.Key], &r); {
			case a != nil:
				s.Answered(s.now, r.Question, *a)
			case r.Topic == membership.AskChain && r.To.Key == "":
				s.Answered(s.now, r.Question, membership.Answer{Changes: []*reconfig.Document{first, last}})
			case r.Topic == membership.AskChain:
				confirming = true
			}
		}
		if confirming {
			waited += time.Second
		}
	}
	if waited != membership.AnswerTime {
		t.Errorf("the replica waited %v, want %v", waited, membership.AnswerTime)
	}
}

func TestWitnessesMustShowTheSameChange(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	shown, other := renewal(t, running, 1, "r1 renewed"), change(t, running, "alice", nil)
	for ofR2, want := range map[*reconfig.Document]bool{shown: true, other: false} {
		s, begun := newSubject(t, running, nil), shows(changesBy{"r1 renewed": shown, "r2": ofR2})
		s.answers = func(by string, r *membership.Request) *membership.Answer {
			if r.Topic == membership.AskChain && r.To.ID == 1 {
				return &membership.Answer{Changes: []*reconfig.Document{shown}}
			}
			return begun(by, r)
		}
		if got := s.looks(6, alone).Follow != nil; got != want {
			t.Errorf("the replica follows: %v, want %v", got, want)
		}
	}
}
