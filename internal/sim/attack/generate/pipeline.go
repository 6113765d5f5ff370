package generate

import (
	"slices"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/order"
	"github.com/primebft/prime/internal/proto/wire"
)

// pipeline is the state of a leader that follows a proposal of its core with a burst of empty ones. It sends each as
// soon as a receiver that has executed as much as the leader would take it, so a receiver that lags drops some.
type pipeline struct {
	executed uint64         // last ordinal that the core has executed
	last     *wire.Envelope // the newest proposal, of the core or not
	until    uint64         // last ordinal of the burst
	waiting  []effect.Send  // proposals that are too far ahead, in order
}

// enqueue takes a new proposal of the core into the pipeline. It returns false for every other message.
func (a *Adversary) enqueue(s effect.Send) bool {
	m, ok := s.Signed.Msg.(*wire.PrePrepare)
	if !ok || s.Signed.Sender != a.gen.Self {
		return false
	}
	if a.lead.last != nil {
		if last := a.lead.last.Msg.(*wire.PrePrepare); m.View < last.View ||
			m.View == last.View && m.Ordinal <= last.Ordinal {
			return false
		}
	}
	p := &a.lead
	p.last, p.waiting = s.Signed, append(p.waiting, s)
	i := slices.IndexFunc(a.rules, func(r rule) bool { return r.action == overrun })
	if i >= 0 && a.pace.Bursts && p.executed >= p.until && oneIn(a.gen.Source, a.rules[i].every) {
		p.until = m.Ordinal + uint64(min(a.rules[i].count, a.budget))
		a.budget -= int(p.until - m.Ordinal)
	}
	return true
}

// runAhead sends the proposals that fit into the window, and the next empty one of the burst. The core
// gets that one as its own, and continues after it.
func (a *Adversary) runAhead() {
	p, g := &a.lead, a.gen
	fits := func(ordinal uint64) bool { return p.executed >= p.until || ordinal <= p.executed+uint64(g.Wire.Window) }
	for len(p.waiting) > 0 && fits(p.waiting[0].Signed.Msg.(*wire.PrePrepare).Ordinal) {
		a.tamper(p.waiting[0])
		p.waiting = p.waiting[1:]
	}
	if p.last == nil || len(p.waiting) > 0 || a.core == nil {
		return
	}
	last := p.last.Msg.(*wire.PrePrepare)
	if last.Ordinal >= p.until || !fits(last.Ordinal+1) {
		return
	}
	if s, ok := a.core.(interface{ Status() core.Status }); ok && s.Status().View != last.View {
		p.until = 0
		return
	}
	p.last = g.Sign(g.Self, &wire.PrePrepare{View: last.View, Ordinal: last.Ordinal + 1, Rows: last.Rows,
		Incarnations: last.Incarnations, Base: order.Extend(g.Group, g.Limits.InFlight, last.Base, last).Eligible})
	g.Observe(p.last)
	a.inputs = append(a.inputs, core.Input{Message: p.last})
	a.tamper(effect.Send{To: a.others(), Class: wire.Timely, Signed: p.last})
}
