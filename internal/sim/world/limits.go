package world

import (
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/check"
)

// limits checks what a replica says that it holds against what it may hold (docs/internals/limits.md).
func (w *world) limits(n *node) {
	s, l := n.status(), n.Limits()
	for id := range s.Blacklist.All() {
		if w.plan.correct(id) {
			w.fail("%s has blacklisted the correct replica %s", n.ID, id)
		}
	}
	if _, most := w.history.table.remembered(); s.Sessions > most || s.Bytes > l.PendingBytes {
		w.fail("%s holds %d sessions and %d pending bytes; its limits are %d and %d", n.ID, s.Sessions, s.Bytes, most,
			l.PendingBytes)
	}
	if s.Proposed > s.Executed && s.Proposed-s.Executed > uint64(core.ViewWindow(l)) {
		w.fail("%s holds %d proposals with a window of %d", n.ID, s.Proposed-s.Executed, l.OrdinalWindow)
	}
	for i, lane := range s.Lanes {
		if lane.Executed > lane.Preordered || lane.Preordered > lane.Held ||
			lane.Held-lane.Executed > uint64(core.LaneWindow(l)) {
			w.fail("%s's requests from %s: held %d, preordered %d, executed %d with a window of %d", n.ID, group.FromIndex(i),
				lane.Held, lane.Preordered, lane.Executed, l.InFlight)
		}
		if most := check.RingLimit((core.Kept(l) + 2) * core.LaneWindow(l)); lane.Slots > most {
			w.fail("%s's requests from %s take %d slots, the limits allow %d", n.ID, group.FromIndex(i), lane.Slots, most)
		}
	}
	if most := check.RingLimit(core.Kept(l) + 1 + core.ViewWindow(l)); s.OrdinalSlots > most {
		w.fail("%s takes %d slots for ordinals, the limits allow %d", n.ID, s.OrdinalSlots, most)
	}
	if s.Executed > s.Collected+uint64(core.Kept(l))+1 {
		w.fail("%s holds ordinals %d to %d with a history of %d", n.ID, s.Collected+1, s.Executed, core.Kept(l))
	}
}

// scrutiny is after how many steps of a replica everything that it holds is looked at: often where somebody floods it.
func (p *plan) scrutiny() int {
	if p.noisy() {
		return 256
	}
	return 4096
}

// grown checks everything that a correct replica holds against its limit.
func (w *world) grown(n *node) {
	if err := check.WithinLimits(n.core(), w.gauge, check.Sizes{Limits: n.Limits(), Group: w.plan.group}); err != nil {
		w.fail("%s: %v", n.ID, err)
	}
}
