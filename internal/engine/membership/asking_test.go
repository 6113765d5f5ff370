package membership_test

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
)

// TestAsksAgain: others that do not answer are asked less and less often, but never given up, and get more time
// each time.
func TestAsksAgain(t *testing.T) {
	t.Parallel()
	s := newSubject(t, cluster(t, 1, 0), nil)
	memory := host.Memory{Self: 4, Group: group.MustNew(1, 0)}
	self := membership.Self{Connected: 4, Memory: &memory}
	var asked []clock.Instant
	var patience []time.Duration
	s.answers = func(by string, r *membership.Request) *membership.Answer {
		if by == "r1" && r.Topic == membership.AskReport {
			asked, patience = append(asked, s.now), append(patience, r.Patience)
		}
		return nil
	}
	for s.now < clock.Instant(time.Minute) {
		out := s.settle(self)
		if out.Wake <= s.now {
			t.Fatalf("at %v it wants to be woken at %v", time.Duration(s.now), time.Duration(out.Wake))
		}
		s.now = out.Wake
	}
	for i := range asked[1:] {
		gap := asked[i+1].Sub(asked[i])
		if i > 0 && gap < asked[i].Sub(asked[i-1]) || gap > 2*time.Second || patience[i+1] < patience[i] {
			t.Errorf("question %d comes after %v, with %v to answer", i+2, gap, patience[i+1])
		}
	}
	if last := patience[len(patience)-1]; last != membership.AnswerTime || len(asked) < 30 {
		t.Errorf("%d questions in a minute, the last one with %v to answer", len(asked), last)
	}
}

// TestUnaskedAnswers: what nobody was asked does not count.
func TestUnaskedAnswers(t *testing.T) {
	t.Parallel()
	s := newSubject(t, cluster(t, 1, 0), nil)
	memory := host.Memory{Self: 4, Group: group.MustNew(1, 0), New: true}
	self := membership.Self{Connected: 4, Memory: &memory}
	report := membership.Report{Epoch: 1, Heard: make([]uint64, 4), At: &host.Position{}}
	out := *s.Step(s.now, self)
	at := slices.IndexFunc(out.Ask, func(r membership.Request) bool { return r.Topic == membership.AskReport })
	if at < 0 {
		t.Fatalf("nobody is asked: %+v", out.Ask)
	}
	first := out.Ask[at].Question
	for range 3 {
		s.Answered(s.now, first, membership.Answer{Report: &report})
	}
	unknown := first
	unknown.To.ID, unknown.To.Key = 9, "a stranger"
	s.Answered(s.now, unknown, membership.Answer{Report: &report})
	if out := s.Step(s.now, self); out.Memory != host.Undecided {
		t.Errorf("one has answered: verdict %d", out.Memory)
	}
}
