package follower

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
)

const (
	// mostUnanswered is how many questions for marks may lack a quorum of answers before reads gather for the next.
	mostUnanswered = 6
	// leastGap is for how long reads gather while a question lacks that quorum; a quarter of a round trip if that is more.
	leastGap = 250 * time.Microsecond
	// mostRounds is how many are kept apart. Then the reads of the newest wait for the next, which is always right. The
	// oldest stay, or none would ever be reached by an application that is behind.
	mostRounds = 64
	// askAgain is when a question is repeated while reads wait: marks may have fallen, and replicas come back.
	askAgain = 100 * time.Millisecond
)

// Ticket names a read. That of a later read is not lower.
type Ticket uint64

// barriers are the reads that wait.
type barriers struct {
	asked  Ticket        // reads up to this one have a question that left after they came
	joined Ticket        // the last read
	passed Ticket        // reads up to this one may go on
	rounds []round       // the oldest first
	askAt  clock.Instant // again
	nextAt clock.Instant // for more reads, while a question is unanswered
	trip   time.Duration // from the last question until a quorum had answered
}

// round is the reads up to a ticket, and the marks that replicas have given since these came.
type round struct {
	ticket Ticket
	number uint64 // of the first question that left after them
	floor  uint64 // an ordinal that was certified before that
	left   clock.Instant
	heard  group.Set
	marks  []uint64 // the lowest of each replica that was heard, by its index
}

// begin asks anew for the reads that wait: ordinals that an epoch has not executed mean nothing in the next.
func (b *barriers) begin() { b.asked, b.rounds = b.passed, nil }

// Join notes a read that comes now.
func (s *State) Join() Ticket {
	b := &s.barriers
	b.joined = max(b.joined, b.asked+1)
	return b.joined
}

// hear counts a mark for all reads that came before its question left.
func (b *barriers) hear(now clock.Instant, g group.Group, from group.ID, a *Answer) {
	for k := range b.rounds {
		r := &b.rounds[k]
		if a.Number == r.number && !r.heard.Has(from) && r.heard.Len() == g.Quorum()-1 {
			b.trip = now.Sub(r.left)
		}
		if mark := &r.marks[from.Index()]; a.Number >= r.number && (!r.heard.Has(from) || a.Mark < *mark) {
			*mark, r.heard = a.Mark, r.heard.With(from)
		}
	}
}

// target is what the reads of a round wait for; false while too few have answered.
func (r *round) target(g group.Group) (uint64, bool) {
	var all [group.MaxReplicas]uint64
	marks := all[:0]
	for i, mark := range r.marks {
		if r.heard.Has(group.FromIndex(i)) {
			marks = append(marks, mark)
		}
	}
	return g.Barrier(marks)
}

// Passed is the last read that may go on, now that the application has everything up to an ordinal.
func (s *State) Passed(applied uint64) Ticket {
	b := &s.barriers
	if s.expected.verdict == HistoryPending {
		return b.passed
	}
	for k := len(b.rounds) - 1; k >= 0; k-- {
		if target, ok := b.rounds[k].target(s.group); ok && target <= applied {
			b.passed = b.rounds[k].ticket
			b.rounds = slices.Delete(b.rounds, 0, k+1)
			break
		}
	}
	return b.passed
}

// LastQuestion returns the number of the last question, for QuorumAnswered.
func (s *State) LastQuestion() uint64 { return s.number }

// QuorumAnswered reports whether a quorum has sent marks in answer to questions after the given one. It explains why a
// read waits, and must not let one pass.
func (s *State) QuorumAnswered(after uint64) bool {
	count := 0
	for _, number := range s.answered {
		if number > after {
			count++
		}
	}
	return count >= s.group.Quorum()
}

// askMarks asks for the reads that have come, and again for those that wait.
func (s *State) askMarks(now clock.Instant) (due clock.Instant) {
	b := &s.barriers
	if b.joined == b.passed {
		return clock.Never
	}
	unanswered := 0
	for k := range b.rounds {
		if b.rounds[k].heard.Len() < s.group.Quorum() {
			unanswered++
		}
	}
	if due = b.askAt; b.joined > b.asked && unanswered == 0 {
		due = now
	} else if b.joined > b.asked && unanswered < mostUnanswered {
		due = min(due, b.nextAt)
	}
	if now < due {
		return due
	}
	number := s.ask(s.group.All(), Question{Topic: Marks})
	if b.joined > b.asked {
		b.rounds = b.rounds[:min(len(b.rounds), mostRounds-1)]
		b.rounds = append(b.rounds, round{ticket: b.joined, number: number, floor: s.stream.floor(), left: now,
			marks: make([]uint64, s.group.N())})
		b.asked = b.joined
	}
	b.askAt, b.nextAt = now.Add(askAgain), now.Add(max(leastGap, b.trip/4))
	return b.askAt
}
