package attack

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// stockpile saves up work. No replica can acknowledge a request before the first one arrives, so without pacing one
// ordinal needs all of them at once. The attacker does not vote, so that the quorum needs the replica that has none.
func stockpile() Behaviour {
	return Behaviour{
		Name: "stockpile", Hides: true, Noisy: true, Apart: true,
		Does: "slowly sends a window of full PO-REQUESTs to all replicas but one, the first request last, and does not vote",
		Wrap: func(h *Host, inner core.Machine) core.Machine {
			correct := slices.Collect(h.Group.Others(h.Self).Minus(h.Allies).All())
			if len(correct) == 0 {
				return inner
			}
			return &stockpiler{Machine: inner, host: h, to: h.Group.All().Without(correct[len(correct)-1])}
		},
	}
}

type stockpiler struct {
	core.Machine
	host    *Host
	to      group.Set
	updates []wire.Update // of every request; nil until a delivery shows whether clients sign
	last    uint64        // highest sequence number of the current round
	unsent  []uint64      // the rest of that round
	next    clock.Instant // earliest time of the next request
}

// Step implements core.Machine.
func (p *stockpiler) Step(now clock.Instant, in core.Input, out *effect.Output) {
	h, sends := p.host, len(out.Sends)
	if p.Machine.Step(now, in, out); p.updates == nil {
		p.updates, p.next = h.filler(out.Deliver), now.Add(h.Pause) // the core's last requests are signed meanwhile
		return
	}
	for _, s := range out.Sends[sends:] {
		if m, ok := s.Msg.(*wire.Status); ok && len(p.unsent) == 0 && now >= p.next {
			p.plan(m.Preorders[h.Self.Index()].Seq, m.Held[h.Self.Index()].Seq)
		}
	}
	withhold(out, sends, wire.KindPreorderRequest, wire.KindPrepare, wire.KindCommit, wire.KindCertificate)
	if len(p.unsent) > 0 && now >= p.next {
		m := &wire.PreorderRequest{Seq: p.unsent[0], Updates: p.updates}
		out.Sends = append(out.Sends, effect.Send{To: p.to, Class: wire.Bounded, Msg: m})
		// With the preset wan, the copies fill most of an uplink of 10 Mbit/s.
		p.unsent, p.next = p.unsent[1:], now.Add(h.Pause*time.Duration(max(2, p.to.Len()-1))/2)
	}
}

// plan begins the next round if the previous one is preordered.
func (p *stockpiler) plan(preordered, held uint64) {
	if preordered < p.last {
		return
	}
	p.last = held + uint64(core.LaneWindow(p.host.Limits))
	for seq := held + 2; seq <= p.last; seq++ {
		p.unsent = append(p.unsent, seq)
	}
	p.unsent = append(p.unsent, held+1)
}

// Deadline implements core.Machine.
func (p *stockpiler) Deadline() clock.Instant {
	if len(p.unsent) == 0 {
		return p.Machine.Deadline()
	}
	return min(p.next, p.Machine.Deadline())
}

// filler returns valid duplicates that fill a request, or nil if no client's update was delivered.
func (h *Host) filler(delivered []effect.Delivery) []wire.Update {
	for _, d := range delivered {
		for _, u := range d.Updates {
			if u.TransferPoint() {
				continue
			}
			if u.Sig == (wire.Signature{}) {
				u = wire.Update{Client: wire.ClientID{0xff, byte(h.Self)}, Seq: 1, Payload: make([]byte, h.Limits.UpdateBytes)}
			}
			return slices.Repeat([]wire.Update{u}, min(h.Limits.RequestUpdates, h.Limits.RequestBytes/max(1, len(u.Payload))))
		}
	}
	return nil
}
