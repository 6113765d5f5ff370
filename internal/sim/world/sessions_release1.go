package world

import (
	"slices"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// sessions1 is the twin of the session table of release 1, without a bitmap or a limit on memory. Each client has a
// window of numbers up to the highest that it has used, and the client unused for longest is forgotten.
type sessions1 struct {
	most, window uint64 // limits: sessions, and numbers that each remembers
	floor        uint64
	byUse        []*clientSession // the one unused for longest first
}

// clientSession is what is remembered of one client.
type clientSession struct {
	client      wire.ClientID
	floor, high uint64
	executed    map[uint64]bool
}

func (s *sessions1) remembered() (clients, most int) { return len(s.byUse), int(s.most) }

func (s *sessions1) free(wire.ClientID) uint64 {
	next := s.floor + 1
	for _, c := range s.byUse {
		next = max(next, c.high+1)
	}
	return next
}

func (s *sessions1) execute(_ group.ID, client wire.ClientID, seq uint64, orderedTime int64) effect.Why {
	if seq > uint64(max(orderedTime, 0))/1000+ahead {
		return effect.Expired
	}
	i := slices.IndexFunc(s.byUse, func(c *clientSession) bool { return c.client == client })
	c := &clientSession{client: client, floor: s.floor, executed: map[uint64]bool{}}
	if i >= 0 {
		c = s.byUse[i]
	}
	switch {
	case seq <= c.floor || c.high >= s.window && seq <= c.high-s.window:
		return effect.Expired
	case c.executed[seq]:
		return effect.Duplicate
	}
	if i >= 0 {
		s.byUse = append(s.byUse[:i], s.byUse[i+1:]...)
	} else if uint64(len(s.byUse)) >= s.most {
		s.floor = max(s.floor, s.byUse[0].high)
		s.byUse = s.byUse[1:]
		c.floor = s.floor
	}
	c.executed[seq] = true
	c.high = max(c.high, seq)
	s.byUse = append(s.byUse, c)
	return 0
}
