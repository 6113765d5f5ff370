package follower

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
)

const (
	// mostNamed is how many checkpoints are remembered of each replica: under load their newest ones differ.
	mostNamed = 4
	// lookAgain is how often replicas are asked for them while a state is needed.
	lookAgain = 100 * time.Millisecond
)

// checkpoints are those that replicas have named as their newest.
type checkpoints struct {
	named     [][]Checkpoint // by replica, the last at the end
	certified *Checkpoint    // the newest that f+1 have named; nil: none
	askAt     clock.Instant
}

func (c *checkpoints) hear(g group.Group, from group.ID, named Checkpoint) {
	own := &c.named[from.Index()]
	if slices.Contains(*own, named) {
		return
	}
	*own = append((*own)[max(0, len(*own)+1-mostNamed):], named)
	count := 0
	for _, all := range c.named {
		if slices.Contains(all, named) {
			count++
		}
	}
	if count >= g.OneCorrect() && (c.certified == nil || named.Ordinal > c.certified.Ordinal) {
		c.certified = &named
	}
}

// lacksState reports whether records cannot take the follower any further. Unless f+k+1 replicas have forgotten what
// comes next, f+1 correct ones that are there have it. A follower that can take no state waits until a quorum has.
func (s *State) lacksState() bool {
	enough := s.group.Rank()
	if s.wants == FromBeginning {
		enough = s.group.Quorum()
	}
	return s.wants != OnlyMarks && !s.stream.begun || s.stream.forgetful.Len() >= enough
}

func (s *State) askCheckpoints(now clock.Instant) (due clock.Instant) {
	if c := &s.checkpoints; now >= c.askAt {
		s.ask(s.group.All(), Question{Topic: Checkpoints})
		c.askAt = now.Add(lookAgain)
	}
	return s.checkpoints.askAt
}

// Lacks is the checkpoint whose state the follower needs; false if it needs none, or knows of none that would help.
func (s *State) Lacks() (Checkpoint, bool) {
	c := s.checkpoints.certified
	if c == nil || !s.lacksState() || !s.stream.isBefore(c) {
		return Checkpoint{}, false
	}
	if s.wants == FromBeginningOrSnapshot && !c.Snapshot && s.stream.forgetful.Len() < s.group.Quorum() {
		return Checkpoint{}, false // it cannot be installed, and the records may still arrive
	}
	return *c, true
}

// KnowsCheckpoint reports whether f+1 replicas have named the same checkpoint in this epoch.
func (s *State) KnowsCheckpoint() bool { return s.checkpoints.certified != nil }

// isBefore reports whether a checkpoint would take the follower forward.
func (t *stream) isBefore(c *Checkpoint) bool {
	return !t.begun || c.Ordinal > t.verifiedTo()
}

// Jump goes on after a checkpoint that Lacks has named in this epoch. False says that the stream has come as far
// meanwhile: then the application must not be given that state.
func (s *State) Jump(c Checkpoint) bool {
	if !s.stream.isBefore(&c) {
		return false
	}
	s.stream.begun = true
	s.stream.jump(c.Ordinal, c.Sum)
	clear(s.schedule.flagged)
	return true
}

// Rewind begins again with a checkpoint, for an application that has lost its state.
func (s *State) Rewind() {
	if s.stream.presumed {
		s.stream.sender.liars = 0
	}
	s.stream.begun, s.stream.presumed = false, false
	s.stream.jump(0, [32]byte{})
}
