package world

import (
	"cmp"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/session"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// table is the dumb twin of the core's session table.
type table interface {
	// execute decides what becomes of an ordered update: zero if it takes effect.
	execute(origin group.ID, client wire.ClientID, seq uint64, orderedTime int64) effect.Why
	// remembered is how many clients are remembered, and how many may be.
	remembered() (clients, most int)
	// free is a number from which on a client may go on, if its clock has not come further.
	free(client wire.ClientID) uint64
}

// ahead is how far a sequence number, in microseconds, may be beyond the ordered time.
const ahead = uint64(10 * time.Minute / time.Microsecond)

// sessions is the twin of package session: its rules in the fewest lines.
type sessions struct {
	limits session.Limits
	floor  uint64
	floors map[wire.ClientID]uint64 // of those who are remembered
	byUse  []*numbers               // the run unused for longest first
}

// numbers is a run of consecutive numbers that a client has used.
type numbers struct {
	client   wire.ClientID
	origin   group.ID
	far      bool
	from, to uint64
}

func newSessions(limits session.Limits) *sessions {
	return &sessions{limits: limits, floors: map[wire.ClientID]uint64{}}
}

func (s *sessions) remembered() (clients, most int) { return len(s.floors), s.limits.Most() - 1 }

func (s *sessions) free(client wire.ClientID) uint64 {
	next := s.floor + 1
	for _, r := range s.byUse {
		if r.client == client {
			next = max(next, r.to+1, s.floors[client]+1)
		}
	}
	return next
}

func (s *sessions) execute(origin group.ID, client wire.ClientID, seq uint64, orderedTime int64) effect.Why {
	clock, grace := uint64(max(orderedTime, 0))/1000, uint64(cmp.Or(s.limits.Grace, session.Grace)/time.Microsecond)
	if seq > clock+ahead {
		return effect.Expired
	}
	floor, known := s.floors[client]
	if !known {
		floor = s.floor
	}
	var before, after *numbers
	for _, r := range s.byUse {
		switch {
		case r.client != client:
		case r.from <= seq && seq <= r.to:
			return effect.Duplicate
		case r.to+1 == seq:
			before = r
		case r.from == seq+1:
			after = r
		}
	}
	if seq <= floor {
		return effect.Expired
	}
	if before == nil && after == nil {
		return s.begin(&numbers{client, origin, seq > clock+grace, seq, seq}, clock, grace, floor)
	}
	used := before
	if before == nil {
		used, after.from = after, seq
	} else if before.to = seq; after != nil && after.origin == before.origin && after.far == before.far {
		before.to = after.to
		s.drop(after)
	}
	s.drop(used)
	s.byUse = append(s.byUse, used)
	return 0
}

func (s *sessions) drop(r *numbers) {
	s.byUse = slices.DeleteFunc(s.byUse, func(other *numbers) bool { return other == r })
}

// begin remembers a new run, perhaps in the place of another one of the same share.
func (s *sessions) begin(r *numbers, clock, grace, floor uint64) effect.Why {
	var share []*numbers
	for _, other := range s.byUse {
		if other.origin == r.origin && other.far == r.far {
			share = append(share, other)
		}
	}
	room := s.limits.Near()
	if r.far {
		room = s.limits.Far()
	}
	own := slices.DeleteFunc(slices.Clone(share), func(other *numbers) bool { return other.client != r.client })
	if s.limits.PerKey && len(own) == session.KeyShare(room) {
		share, room = own, len(own)
	}
	if len(share) == room && share[0].to+grace >= clock {
		return effect.Crowded
	}
	s.byUse, s.floors[r.client] = append(s.byUse, r), floor
	if len(share) < room {
		return 0
	}
	gone := share[0]
	s.drop(gone)
	s.floors[gone.client] = max(s.floors[gone.client], gone.to)
	if !slices.ContainsFunc(s.byUse, func(other *numbers) bool { return other.client == gone.client }) {
		s.floor = max(s.floor, s.floors[gone.client])
		delete(s.floors, gone.client)
	}
	return 0
}
