package attack

import (
	"bytes"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

// Timed combines the attacks of the C implementation. Its times count from the leader's first proposal in a view.
type Timed struct {
	Delay          bool          // hold each proposal, and then send it to one replica
	Hold           time.Duration // at first
	Step, Every    time.Duration // Hold grows by Step in each interval Every, if that is positive
	Inconsistent   int           // 1: alter a signed row; 2, 3: send another proposal to half, or to two replicas
	After          time.Duration // when Inconsistent begins
	Reconciliation bool
}

// Wrap is the attack's Behaviour.Wrap.
func (t Timed) Wrap(h *Host, inner core.Machine) core.Machine {
	lead := &leadership{Machine: inner}
	var m core.Machine = lead
	if t.Delay {
		m = &hoarder{host: h, Machine: m, holds: wire.KindPrePrepare,
			fixed: func() time.Duration { return t.hold(lead.age) }}
	}
	if t.Inconsistent != 0 {
		m = &editor{host: h, Machine: m, rewrite: func(h *Host, s effect.Send, put func(effect.Send)) {
			if p, ok := s.Msg.(*wire.PrePrepare); ok && lead.age >= t.After && p.Rows[h.Self.Index()] != nil {
				t.contradict(h, s, put)
			} else {
				put(s)
			}
		}}
	}
	if t.Reconciliation {
		m = reconciliation().Wrap(h, m)
	}
	return m
}

func (t Timed) hold(age time.Duration) time.Duration {
	if t.Every <= 0 || t.Step <= 0 {
		return t.Hold
	}
	return t.Hold + min(age/t.Every, maxHold/t.Step)*t.Step
}

func (t Timed) contradict(h *Host, s effect.Send, put func(effect.Send)) {
	deceived := h.Group.Others(h.Self)
	s.To = h.Group.All()
	if t.Inconsistent == 1 {
		altered := withRows(s, func(rows wire.Rows) {
			row := *rows[h.Self.Index()]
			row.Raw = bytes.Clone(row.Raw)
			row.Raw[bytes.Index(row.Raw, row.Content)+len(row.Content)-1] ^= 1
			rows[h.Self.Index()] = &row
		})
		put(effect.Send{To: deceived, Class: s.Class, Signed: h.Sign(altered.Msg)})
		s.To = s.To.Minus(deceived)
		put(s)
		return
	}
	for t.Inconsistent == 2 && deceived.Len() > h.Group.N()/2 || t.Inconsistent == 3 && deceived.Len() > 2 {
		deceived = deceived.Minus(h.anyone())
	}
	splitProposal(h, s, put, deceived)
}

// leadership measures the time from the first proposal of a view to the latest.
type leadership struct {
	core.Machine
	view  uint64 // views count from 1
	since clock.Instant
	age   time.Duration
}

// Step implements core.Machine.
func (l *leadership) Step(now clock.Instant, in core.Input, out *effect.Output) {
	l.Machine.Step(now, in, out)
	for _, s := range out.Sends {
		if p, ok := s.Msg.(*wire.PrePrepare); ok {
			if p.View != l.view {
				l.view, l.since = p.View, now
			}
			l.age = now.Sub(l.since)
		}
	}
}
