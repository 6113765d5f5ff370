// Package numbering chooses the sequence numbers of the Go client's updates. The cluster executes each number of a key
// at most once, so a new update needs a number that no earlier or concurrent process with that key has used. Numbers
// are also times, in microseconds since 1970: replicas refuse those that are too old or too far ahead. See
// docs/adr/0094-outcomes.md.
//
// Start at [Source.Take], then read [Source.PlanClaim]. A Source reads no clock and does no I/O: it is given the time
// and the replicas' reports, and the client sends its claims and questions. The client serializes all calls.
//
// # States
//
//	mode       numbers come from                          entered when
//	Undecided  nowhere; updates wait                      the client starts
//	ByClock    a counter that starts at the local clock   f+1 replicas execute no claims; only from Undecided
//	ByBlocks   blocks that this process has claimed       f+1 replicas execute claims; this mode is final
//
// In any mode, one survey may be open (survey.go). It asks the replicas which numbers they accept, and so corrects the
// counter, or the next claim, when a clock is wrong.
//
// # Invariants
//
//   - f Byzantine replicas alone cannot choose the mode, make the source drop its blocks as stale, or move the result
//     of a survey beyond the answers of all correct replicas.
//   - ByBlocks gives out a number at most once, and only from a block that was won in the latest known epoch. Dropping
//     blocks is always safe, and costs one claim.
//   - ByClock never gives out the number of a pending update. It cannot exclude other processes with the same key, and
//     only detects them ([Source.NoteReply]).
package numbering

import (
	"cmp"
	"fmt"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// Mode says where the numbers of new updates come from.
type Mode uint8

// The modes. The package comment has the transitions.
const (
	Undecided Mode = iota
	ByClock
	ByBlocks
)

// Env connects a Source to its client. The functions do not block, and do not call the Source.
type Env struct {
	// InFlight reports whether a pending update has this number.
	InFlight func(seq uint64) bool
	// WantBlock asks the client to claim a block soon. It is called repeatedly until the source has enough numbers.
	WantBlock func()
}

// Config holds the parameters that follow from the client's configuration and its distance from the cluster.
type Config struct {
	N, F   int
	Spare  int           // f+k, the number of replicas that may be faulty or unavailable
	Window int           // the session window: how many numbers the replicas remember
	Retry  time.Duration // the retry interval
}

// Source gives out the numbers of one client.
type Source struct {
	env  Env
	cfg  Config
	mode Mode

	counter clientwire.Sequence // for ByClock
	blocks  blocks              // for ByBlocks
	issued  bool                // Take has been called
	survey  *survey             // nil unless one is open

	lowest, highest uint64    // of the numbers that have been pending
	foreignReplies  group.Set // replicas that have sent a reply with a number outside that range
}

// New returns an Undecided source whose counter starts at the local clock. Call Configure before any other method.
func New(env Env, clock time.Time) *Source {
	return &Source{env: env, counter: clientwire.NewSequence(clock)}
}

// Configure sets the parameters, and keeps all state.
func (s *Source) Configure(cfg Config) { s.cfg = cfg }

// Mode returns the current mode.
func (s *Source) Mode() Mode { return s.mode }

// Decide makes all transitions between modes, given how many connected replicas execute claims and how many do not.
func (s *Source) Decide(withClaims, withoutClaims int, cluster ClusterTime) {
	switch {
	case withClaims > s.cfg.F:
		s.mode = ByBlocks
	case withoutClaims > s.cfg.F && s.mode == Undecided:
		s.mode = ByClock
		// An update that is too far ahead would have an unknown outcome until ordered time reaches its number.
		if cluster.known() && s.counter.Last() > cluster.latest+clientwire.Ahead/2 {
			s.counter = clientwire.NewSequence(time.UnixMicro(int64(cluster.latest)))
		}
	}
}

// Available reports whether Take may be called. If only a block is missing, it asks for one.
func (s *Source) Available() bool {
	if s.mode == ByBlocks && s.blocks.remaining() == 0 {
		s.env.WantBlock()
		return false
	}
	return s.mode != Undecided
}

// Take returns the number for a new update. One must be Available.
func (s *Source) Take() uint64 {
	s.issued = true
	if s.mode == ByBlocks {
		seq := s.blocks.take()
		if s.NeedsBlock() {
			s.env.WantBlock()
		}
		return seq
	}
	seq := s.counter.Give()
	for s.env.InFlight(seq) { // a survey has moved the counter back
		seq = s.counter.Give()
	}
	return seq
}

// Next returns the number that Take would return, or 0 if it cannot tell.
func (s *Source) Next() uint64 {
	switch next := s.counter.Last() + 1; {
	case s.mode == ByBlocks && len(s.blocks.next) > 0:
		return s.blocks.next[0]
	case s.mode == ByClock && !s.env.InFlight(next) && !s.env.InFlight(next+1):
		return next
	}
	return 0
}

// WindowOpen reports whether the next number would leave all pending updates within the session window, so that none
// expires before its outcome is known. oldest is their lowest number, if there are any.
func (s *Source) WindowOpen(pending int, oldest uint64) bool {
	if s.mode == ByBlocks { // blocks are far apart, and their protocol version needs no limit on the distance
		return pending < s.cfg.Window
	}
	next := s.counter.Last() + 1
	return pending == 0 || next < oldest || next-oldest < uint64(s.cfg.Window)
}

// ResumeNeedsSurvey reports whether a number is too far ahead for Resume, but may be valid: an earlier process may have
// followed ordered time, which can be ahead of the local clock.
func (s *Source) ResumeNeedsSurvey(seq uint64) bool {
	return s.mode != ByBlocks && !s.issued && seq > s.counter.Last()+clientwire.Ahead
}

// Resume checks the number of a resumed update, and keeps Take from returning it. It fails if the update is pending, or
// if no process can have given out the number yet.
func (s *Source) Resume(seq uint64, cluster ClusterTime) error {
	switch {
	case s.env.InFlight(seq):
		return fmt.Errorf("update %d is already in flight", seq)
	case s.neverIssued(seq, cluster):
		return fmt.Errorf("update %d was not submitted before", seq)
	}
	s.counter.Reach(seq) // an earlier process may have had a faster clock
	return nil
}

func (s *Source) neverIssued(seq uint64, cluster ClusterTime) bool {
	if s.mode == ByClock {
		last := s.counter.Last()
		return seq > last && (s.issued || seq > last+clientwire.Ahead)
	}
	return s.blocks.unused(seq) || cluster.known() && seq > max(cluster.latest, s.blocks.newest)+clientwire.Ahead
}

// NotePending records the number of an update that becomes pending, so that NoteReply recognizes its replies.
func (s *Source) NotePending(seq uint64) {
	s.lowest, s.highest = min(cmp.Or(s.lowest, seq), seq), max(s.highest, seq)
}

// NoteReply detects another process with the same key in the mode ByClock, in which a connection gets all replies of
// its key. It returns true once, when f+1 replicas have answered updates that are not from this client.
func (s *Source) NoteReply(from group.ID, seq uint64) (keyShared bool) {
	own := s.lowest <= seq && seq <= s.highest
	if s.mode != ByClock || own || s.foreignReplies.Len() > s.cfg.F {
		return false
	}
	s.foreignReplies = s.foreignReplies.With(from)
	return s.foreignReplies.Len() > s.cfg.F
}
