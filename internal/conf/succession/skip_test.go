package succession_test

import (
	"slices"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
)

// Since the anchor, f has grown to 2 and r2 has moved.
func TestSkipConfirmation(t *testing.T) {
	for name, x := range map[string]struct {
		same, other []int // the members that show the roster, and those that show another one of its epoch
		want        bool
	}{
		"enough for both epochs":   {[]int{1, 3, 5}, nil, true},
		"too few for the new f":    {[]int{1, 3}, nil, false},
		"one known address":        {[]int{1, 2, 5}, nil, false},
		"one shows another roster": {[]int{1, 3}, []int{5}, false},
	} {
		onTimeline(t, name, func(h *timeline) {
			h.change(func(c *reconfig.Change) { h.grow(&c.Next, 2) })
			h.change(moveR2)
			proof := h.ledger.Shortest(succession.RosterOf(&h.anchor), 3)
			s := succession.SkipTo(&h.anchor, h.operators, proof, h.documents[1])
			if s == nil {
				h.t.Fatal("the proof is rejected")
			}
			other := s.Roster
			other.Config[0]++
			got := s.Confirm(func(r config.Replica) succession.Chain {
				switch {
				case r.ClientAddress != h.current.Replicas[r.ID-1].ClientAddress:
				case slices.Contains(x.same, r.ID):
					return proof
				case slices.Contains(x.other, r.ID):
					return succession.Chain{other.Sign()}
				}
				return nil
			})
			if got != x.want {
				h.t.Errorf("confirmed: %v, want %v", got, x.want)
			}
		})
	}
}
