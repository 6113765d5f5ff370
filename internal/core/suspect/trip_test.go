package suspect

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

// The leader's PONGs are late by a second. That counts against it only from its last proposal on.
func TestProposalsAnswerPings(t *testing.T) {
	t.Parallel()
	s := watching(1, 0)
	var out effect.Output
	for ms := 0; ms <= 1000; ms += 5 {
		s.Advance(at(ms), &out)
		s.Ordering(at(ms), uint64(1+ms/40), uint64(1+ms/40))
	}
	s.OnPong(at(1000), from(1, &wire.Pong{View: 1, Dest: 2, Seq: 1}), &out)
	if s.longest != 20*time.Millisecond {
		t.Errorf("a leader that proposed at most 20 ms after each ping has a turnaround of %v", s.longest)
	}
	for ms := 1005; ms <= 1500; ms += 5 {
		s.Advance(at(ms), &out)
		s.Ordering(at(ms), 26, 26)
	}
	if s.longest != 400*time.Millisecond {
		t.Errorf("400 ms after the first ping that nothing answered, the turnaround is %v", s.longest)
	}
}

// A leader cannot hide a challenge that it ignores behind other proposals.
func TestProposalsDoNotAnswerChallengesThatTheyOmit(t *testing.T) {
	t.Parallel()
	s := watching(1, 0)
	var out effect.Output
	s.Challenge(0, wants(2), nil)
	for ms := 0; ms <= 300; ms += 5 {
		s.Ordering(at(ms), uint64(1+ms), uint64(1+ms))
		s.Proposed(at(ms), wants(1))
		s.Advance(at(ms), &out)
	}
	if s.longest != 300*time.Millisecond {
		t.Errorf("after 300 ms of proposals that omit the challenge, the turnaround is %v", s.longest)
	}
}
