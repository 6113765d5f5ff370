package order

import (
	"cmp"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// A leader with nothing in flight waits only half of Config.Propose. A longer interval
// or a larger group means that ordinals are expensive, and then the whole interval applies. With a quarter of
// the interval, clients are split over more ordinals, and a single one can outrun limits.history in a short outage.
const (
	promptInterval = 2 * time.Millisecond // longest Config.Propose that is shortened
	promptReplicas = 14                   // largest group in which it is
)

// proposeAt is when the next proposal may be made. The cluster's rate applies whatever the local timers are.
func (s *State) proposeAt() clock.Instant { return max(s.batchedAt(), s.turns.bucket.Next()) }

// batchedAt is when the next proposal has waited long enough for more content. If rows make a request eligible, the
// leader does not wait for more offers, because its turnaround time is being measured.
func (s *State) batchedAt() clock.Instant {
	at := s.propose.Next()
	if !s.base().Covers(s.eligible) {
		return at
	}
	if s.prompt() {
		at = at.Add(-s.cfg.Propose / 2)
	}
	if c := &s.naming.company; c.missing {
		return max(at, c.until)
	}
	return at
}

// prompt reports whether a proposal of offers may follow its predecessor early. All earlier ones must be executed, not
// only ordered: otherwise early proposals could fill the ordinal window, which the latency bound does not allow for.
func (s *State) prompt() bool {
	return s.next == s.executed+1 && s.cfg.Propose <= promptInterval && s.cfg.Group.N() <= promptReplicas
}

// A Byzantine leader could propose faster than a correct replica or its links can follow. So accepted proposals take
// turns, at about the rate that a correct leader obeys, and a replica sends its PREPARE only at a proposal's turn
// (docs/adr/0069-rates.md). None of this state is logged, because delaying a vote is always safe.

// turnBurst is the number of unused turns that a leader can save up.
const turnBurst = 8

// offerWeight limits inlined requests to a part of their origin's rates, because they come on top of acknowledged ones,
// and a replica that lacks a proposal fetches several copies.
const offerWeight = 2

// turns is the pacing of the current leader's proposals, at the leader itself or at another replica.
type turns struct {
	last    uint64 // accepted proposals up to this ordinal have had their turn
	bucket  clock.Bucket
	origins []clock.Bucket // of inlined requests, which need no acknowledgement
	rations []clock.Ration // likewise, of the application's time; they outlast a view
}

// startTurns gives the leader of a new view its full bursts. A correct leader uses less, and leaves the rest for
// variations in message delay.
func (s *State) startTurns() {
	proposals, offers := turnBurst*s.cfg.Spacing, s.cfg.Horizon/2
	if s.leads() {
		proposals, offers = 0, offers/2
	}
	s.turns.bucket = clock.Bucket{Burst: proposals}
	s.turns.origins = slices.Repeat([]clock.Bucket{{Burst: offers}}, s.cfg.Group.N())
}

// Ration sets the share of the application's time for the inlined requests of each origin.
func (s *State) Ration(now clock.Instant, share clock.Share) {
	for i := range s.turns.rations {
		s.turns.rations[i].Set(now, share)
	}
}

// withinRate returns the origins whose offers the leader may inline now. The others fall back to preordering.
func (s *State) withinRate(now clock.Instant) (origins group.Set) {
	for i := range s.turns.origins {
		if now >= s.turns.origins[i].Next() && s.turns.rations[i].Ample(now) {
			origins = origins.With(group.FromIndex(i))
		}
	}
	return origins
}

// chargeOffers counts the offers of a proposal, as one item for each origin.
func (s *State) chargeOffers(now clock.Instant, offers []*wire.Envelope) {
	for origin := range originsOf(offers).All() {
		var cost time.Duration
		updates := 0
		for _, e := range offers {
			if e.Sender == origin {
				m := e.Msg.(*wire.PreorderRequest)
				cost, updates = cost+offerWeight*s.costOf(m), updates+len(m.Updates)
			}
		}
		if !s.leads() {
			cost = clock.Tolerant(cost)
		} else {
			updates *= 2 // the applications of its peers may be slower
		}
		s.turns.rations[origin.Index()].Take(now, updates)
		s.turns.origins[origin.Index()].Take(now, cost)
	}
}

// costOf returns the time that an inlined request takes at the rates of its origin.
func (s *State) costOf(m *wire.PreorderRequest) time.Duration {
	if s.cfg.CountChecks {
		return s.cfg.Rates.InlinedCost(m)
	}
	return s.cfg.Rates.Cost(m)
}

// offers returns the inlined requests of an accepted ordinal.
func (at *slot) offers() []*wire.Envelope {
	if p := cmp.Or(at.proposal, at.round.proposal); p != nil {
		return p.Msg.(*wire.PrePrepare).Offers
	}
	return nil
}

// turnAt returns when the next accepted proposal has its turn, or Never if there is none. A proposal with f PREPAREs
// does not wait: if the leader is Byzantine, it has had its turn at a correct peer. A replica that was paused thus
// catches up at once.
func (s *State) turnAt() clock.Instant {
	if s.turns.last >= s.accepted {
		return clock.Never
	}
	at := s.slots.At(s.turns.last + 1)
	if s.leads() || at.ordered || at.round.announced || at.round.prepares >= s.cfg.Group.F() {
		return 0
	}
	due := s.turns.bucket.Next()
	for _, e := range at.offers() {
		due = max(due, s.turns.origins[e.Sender.Index()].Next())
		due = max(due, s.turns.rations[e.Sender.Index()].Next())
	}
	return due
}

// takeTurns votes for the accepted proposals whose turn has come. A proposal is charged even if it did not have to
// wait. Otherwise a leader could multiply its rate by letting different replicas go first.
func (s *State) takeTurns(now clock.Instant, out *effect.Output) {
	for now >= s.turnAt() {
		s.turns.last++
		at := s.slots.At(s.turns.last)
		s.shown = raise(s.shown, at.eligible)
		if !s.leads() && s.turns.last >= s.start {
			s.turns.bucket.Take(now, clock.Tolerant(s.cfg.Spacing))
			s.chargeOffers(now, at.offers())
		}
		if !at.ordered && !at.round.announced && s.live() {
			s.flood(&at.round, out)
			s.prepare(&at.round, out)
		}
	}
}

// skipTurns passes over ordinals that were executed without a turn: during replay, by catch-up or by a checkpoint.
func (s *State) skipTurns() {
	if s.turns.last < s.executed {
		s.turns.last = s.executed
		s.shown = raise(s.shown, s.slots.At(s.executed).eligible)
	}
}

// nearTurn reports whether a proposal is flooded on arrival. Later ones are flooded at their turn, or a leader could
// fill the links of correct replicas with the copies of a whole window.
func (s *State) nearTurn(ordinal uint64) bool {
	return s.cfg.Spacing == 0 || ordinal <= s.turns.last+turnBurst
}

// Paced returns the last ordinal that has had its turn, and what it makes eligible. The leader is judged by these, so
// a queue of proposals counts as its own delay. The caller must not change the vector.
func (s *State) Paced() (ordinal uint64, eligible wire.Vector) {
	if s.turns.last == s.accepted {
		return s.accepted, s.chain
	}
	if at := s.slots.At(s.turns.last); at != nil {
		return s.turns.last, at.eligible
	}
	return s.turns.last, make(wire.Vector, len(s.chain))
}
