package follower

import "github.com/primebft/prime/internal/proto/group"

// History is what the replicas say about the position of Expect.
type History uint8

// The verdicts.
const (
	HistoryUnknown   History = iota // no position is expected, or too few replicas still hold its ordinal
	HistoryPending                  // the follower is asking, and does nothing else
	HistoryKept                     // f+1 replicas report the same digest
	HistoryDiscarded                // f+1 replicas report another digest, or a barrier is below the ordinal
)

// expectation is a position that f+1 replicas certified in an earlier run of the owner.
type expectation struct {
	verdict   History
	ordinal   uint64
	sum       [32]byte
	numbers   []uint64 // by replica: its open question, or 0
	answered  group.Set
	forgetful group.Set
	votes     map[[32]byte]group.Set
}

// begin forgets what the replicas of the previous epoch have said.
func (x *expectation) begin(g group.Group) {
	x.numbers, x.answered, x.forgetful, x.votes = make([]uint64, g.N()), 0, 0, map[[32]byte]group.Set{}
}

// Expect makes a new follower ask whether the cluster's history still contains a position that was once certified.
// Until History has a verdict, it fetches nothing, and no read passes.
//
// The verdict needs no more replicas than the stream does. Without a rollback, f+1 correct replicas have the ordinal
// unless f+k+1 have discarded their records of it. After one, the ordinal exists again or a barrier is below it.
func (s *State) Expect(ordinal uint64, sum [32]byte) {
	s.expected.verdict, s.expected.ordinal, s.expected.sum = HistoryPending, ordinal, sum
	s.Join()
}

// History returns the verdict on the position of Expect. It changes at most once.
func (s *State) History() History { return s.expected.verdict }

// askHistory asks each replica once for the digest of the expected ordinal.
func (s *State) askHistory() {
	x := &s.expected
	for id := range s.connected.Minus(x.answered).All() {
		if x.numbers[id.Index()] == 0 {
			x.numbers[id.Index()] = s.ask(group.SetOf(id), Question{Topic: Digests, Ordinal: x.ordinal})
		}
	}
}

func (x *expectation) hear(g group.Group, from group.ID, a *Answer) {
	if x.verdict != HistoryPending || a.Number == 0 || a.Number != x.numbers[from.Index()] {
		return
	}
	x.numbers[from.Index()], x.answered = 0, x.answered.With(from)
	if len(a.Digests) == 0 {
		x.forgetful = x.forgetful.With(from)
		if x.forgetful.Len() >= g.Rank() {
			x.verdict = HistoryUnknown
		}
		return
	}
	sum := a.Digests[0].Sum
	x.votes[sum] = x.votes[sum].With(from)
	switch {
	case x.votes[sum].Len() < g.OneCorrect():
	case sum == x.sum:
		x.verdict = HistoryKept
	default:
		x.verdict = HistoryDiscarded
	}
}

// floor is an ordinal that a correct replica has executed, so no later barrier is below it.
func (t *stream) floor() uint64 {
	if t.presumed {
		return 0
	}
	return t.top()
}

// checkBarriers looks for a barrier below an ordinal that was certified before its question left. That proves a
// rollback or more than f faults: slow replicas can only delay a barrier (docs/spec/reader-protocol.md).
func (s *State) checkBarriers() {
	for k := range s.barriers.rounds {
		r := &s.barriers.rounds[k]
		target, ok := r.target(s.group)
		if ok && target < r.floor {
			s.rolledBack = true
		}
		if x := &s.expected; ok && x.verdict == HistoryPending && target < x.ordinal {
			x.verdict = HistoryDiscarded
		}
	}
}
