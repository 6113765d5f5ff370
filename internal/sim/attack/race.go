package attack

import (
	"slices"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/order"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/internal/proto/wire"
)

// race proposes every eligible request at once, and fills the ordinal window with proposals that order nothing. Without
// pacing, the flooding and the votes for these leave no bandwidth for requests.
func race() Behaviour {
	return Behaviour{
		Name: "race", Leader: true, Noisy: true, Apart: true,
		Does: "as leader fills the ordinal window with PRE-PREPAREs that order nothing, and withholds its COMMITs",
		Wrap: func(h *Host, inner core.Machine) core.Machine { return &racer{Machine: inner, host: h} },
	}
}

// raceWindows is how many windows of empty proposals a racer sends in a view. A simulation ends when ordering does.
const raceWindows = 32

type racer struct {
	core.Machine
	host     *Host
	next     *wire.PrePrepare // nil until the core proposes in its view; the racer then takes over
	executed uint64
	last     uint64 // highest ordinal of an empty proposal
}

// Step implements core.Machine.
func (r *racer) Step(now clock.Instant, in core.Input, out *effect.Output) {
	sends, events := len(out.Sends), len(out.Events)
	r.Machine.Step(now, in, out)
	for _, e := range out.Events[events:] {
		if e.Kind == trace.Preinstalled || e.Kind == trace.Installed {
			r.next = nil
		}
	}
	for _, s := range out.Sends[sends:] {
		if m, ok := s.Msg.(*wire.PrePrepare); ok && r.next == nil {
			r.next = &wire.PrePrepare{View: m.View, Ordinal: m.Ordinal, Incarnations: m.Incarnations, Base: m.Base,
				Rows: slices.Clone(m.Rows)}
			r.executed, r.last = m.Ordinal-1, m.Ordinal+raceWindows*uint64(core.ViewWindow(r.host.Limits))
		}
	}
	if r.next == nil {
		return
	}
	for _, d := range out.Deliver {
		r.executed = d.Ordinal
	}
	if e := in.Message; e != nil && e.Kind == wire.KindSummary {
		r.next.Rows[e.Sender.Index()] = e
	}
	withhold(out, sends, wire.KindPrePrepare, wire.KindCommit, wire.KindCertificate)
	r.propose(out)
}

// propose sends the proposals that are due. Empty ones go to one peer, which floods them, and leave an eighth of the
// receivers' window for the others.
func (r *racer) propose(out *effect.Output) {
	for h := r.host; ; {
		eligible, to := order.Extend(h.Group, 0, r.next.Base, r.next).Eligible, h.Group.All()
		if r.next.Base.Covers(eligible) {
			if r.next.Ordinal > min(r.last, r.executed+uint64(core.ViewWindow(h.Limits))*7/8) {
				return
			}
			to = group.SetOf(h.Self, h.Group.Leader(r.next.View+1))
		}
		m := *r.next
		out.Sends = append(out.Sends, effect.Send{To: to, Class: wire.Timely, Msg: &m})
		r.next.Ordinal, r.next.Base, r.next.Rows = m.Ordinal+1, eligible, slices.Clone(m.Rows)
	}
}

// withhold removes RECON messages and those of some kinds from out.Sends[from:].
func withhold(out *effect.Output, from int, kinds ...wire.Kind) {
	kept := slices.DeleteFunc(out.Sends[from:], func(s effect.Send) bool {
		return s.Class == wire.Recon || slices.Contains(kinds, kindOf(s))
	})
	out.Sends = out.Sends[:from+len(kept)]
}
