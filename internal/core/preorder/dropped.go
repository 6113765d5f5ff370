package preorder

import (
	"slices"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// RequestAgain asks for the requests (after, last] of an origin and for their acks, which may have been dropped beyond
// the window: the origin for each request that is not here, and all peers for their acks. It asks once. A request that
// still does not come is fetched like any other that f+1 replicas have acknowledged.
func (s *State) RequestAgain(origin group.ID, after, last uint64, out *effect.Output) {
	ackOnly := wire.Digest{0xff} // no request has this digest, so a holder answers with its ack alone
	var requests, acks []wire.Want
	for seq := after + 1; seq <= last; seq++ {
		at, id := s.lanes[origin.Index()].slots.At(seq), s.id(origin.Index(), seq)
		if at == nil || at.request == nil {
			requests = append(requests, wire.Want{ID: id})
		}
		if at == nil || !at.bound {
			acks = append(acks, wire.Want{ID: id, Digest: ackOnly})
		}
	}
	sendFetches(group.SetOf(origin), requests, out)
	sendFetches(s.cfg.Group.Others(s.cfg.Self), acks, out)
}

func sendFetches(to group.Set, wants []wire.Want, out *effect.Output) {
	for some := range slices.Chunk(wants, MaxWants) {
		out.Sends = append(out.Sends, effect.Send{To: to, Class: wire.Bounded, Msg: &wire.Fetch{Wants: some}})
	}
}

// Visits counts the slots that have been looked up, in all lanes.
func (s *State) Visits() (sum uint64) {
	for i := range s.lanes {
		sum += s.lanes[i].slots.Visits()
	}
	return sum
}
