package follower

import (
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
)

// Wants is what a follower takes of its cluster.
type Wants uint8

const (
	// OnlyMarks is for barriers alone: the owner has the stream in another way.
	OnlyMarks Wants = iota
	// OnlyCheckpoint is for barriers, and for the newest stable checkpoint, whenever there is a newer one.
	OnlyCheckpoint
	// FromCheckpoint is the stream after the newest stable checkpoint.
	FromCheckpoint
	// FromBeginning is the stream from ordinal 1 on.
	FromBeginning
	// FromBeginningOrSnapshot is FromBeginning for a follower that can install a checkpoint with a state.
	FromBeginningOrSnapshot
)

// State is one follower. Make one with New. After every call that gives it something, its owner calls Advance.
type State struct {
	group     group.Group
	wants     Wants
	connected group.Set
	number    uint64     // of the last question
	questions []Question // that Advance returns
	answered  []uint64   // by replica: the last question that it has answered with a mark in this epoch

	barriers    barriers
	stream      stream
	checkpoints checkpoints
	schedule    schedule
	expected    expectation
	rolledBack  bool // see Progress
	replaying   bool // see Replay
	bulk        bool // see PreferThroughput
}

// New returns a follower that has nothing, and is connected to nobody.
func New(g group.Group, wants Wants) *State {
	s := &State{wants: wants}
	s.stream.begun = wants == FromBeginning || wants == FromBeginningOrSnapshot
	s.begin(g)
	return s
}

// begin forgets what replicas have said.
func (s *State) begin(g group.Group) {
	s.group, s.connected = g, 0
	s.answered = make([]uint64, g.N())
	s.barriers.begin()
	s.stream.begin(g)
	s.schedule.begin()
	s.expected.begin(g)
	s.checkpoints = checkpoints{named: make([][]Checkpoint, g.N())}
}

// Enter goes on in the epoch that a change begins, connected to nobody. False says that the cluster has given up
// something that the follower has: then this State is of no use any more.
func (s *State) Enter(change *reconfig.Change, g group.Group) bool {
	kept := s.stream.taken
	switch {
	case change.Reset != nil:
		kept = 0
	case change.Survivors != nil:
		kept = change.Survivors.Ordinal
	}
	return s.EnterKeeping(kept, g)
}

// EnterKeeping is Enter for an epoch in which the ordinals up to kept are still in effect.
func (s *State) EnterKeeping(kept uint64, g group.Group) bool {
	if kept < s.stream.taken && s.stream.presumed { // the owner has not relied on that position yet
		s.Rewind()
	}
	if kept < s.stream.taken {
		return false
	}
	s.begin(g)
	return true
}

// Connected says that a replica has a new connection, or none any more. Questions on the former one are lost.
func (s *State) Connected(id group.ID, is bool) {
	if s.connected = s.connected.Without(id); is {
		s.connected = s.connected.With(id)
		s.barriers.askAt, s.checkpoints.askAt = 0, 0
	}
	s.stream.forgetQuestions(id)
	s.expected.numbers[id.Index()] = 0
}

// Hear takes an answer of a replica.
func (s *State) Hear(now clock.Instant, from group.ID, a *Answer) {
	switch a.Topic {
	case Marks:
		s.answered[from.Index()] = min(a.Number, s.number)
		s.barriers.hear(now, s.group, from, a)
		s.checkBarriers()
	case Digests:
		s.expected.hear(s.group, from, a)
		s.hearFlags(from, a)
		s.stream.hearDigests(now, from, a)
	case Records:
		s.stream.hearRecords(now, from, a)
	case Checkpoints:
		before := s.checkpoints.certified
		if s.checkpoints.hear(s.group, from, a.Checkpoint); s.checkpoints.certified != before {
			s.schedule.certified(*s.checkpoints.certified)
		}
	}
}

// Advance returns the questions that are to be sent now, which are valid until the next call, and when it wants to be
// called again at the latest.
func (s *State) Advance(now clock.Instant) (questions []Question, due clock.Instant) {
	s.questions = s.questions[:0]
	due = s.askMarks(now)
	if s.expected.verdict == HistoryPending {
		s.askHistory()
		return s.questions, due
	}
	if s.lacksState() {
		due = min(due, s.askCheckpoints(now))
	} else if s.schedule.on {
		due = min(due, s.poll(now))
	}
	if s.stream.begun {
		due = min(due, s.askDigests(now))
	}
	if s.stream.begun && !s.replaying {
		due = min(due, s.askRecords(now))
	}
	return s.questions, due
}

// ask asks replicas, as far as they are connected, and returns the question's number.
func (s *State) ask(to group.Set, q Question) uint64 {
	s.number++
	if q.Number = s.number; q.Topic == Digests && s.schedule.on {
		q.Index = AskDue
	}
	for i := range s.group.N() {
		if q.To = group.FromIndex(i); to.Has(q.To) && s.connected.Has(q.To) {
			s.questions = append(s.questions, q)
		}
	}
	return s.number
}
