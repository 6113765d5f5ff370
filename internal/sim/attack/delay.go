package attack

import (
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

// delay is the attack that Prime was made for: as leader it holds each proposal back for as long as it believes to get away
// with, which it knows from what all report, and then shows it to one replica only.
func delay() Behaviour {
	return Behaviour{
		Name: "delay", Does: "as leader delays its PRE-PREPAREs to just within its limit and sends them to one replica only", Leader: true,
		Wrap: func(h *Host, inner core.Machine) core.Machine {
			return &hoarder{host: h, Machine: inner, holds: wire.KindPrePrepare, serves: oneReplica,
				share: 600 + time.Duration(h.Rand.IntN(600))}
		},
	}
}

// hoarder holds the new messages of one kind back, usually a leader's proposals.
type hoarder struct {
	core.Machine
	host    *Host
	share   time.Duration                                           // of the limit, in thousandths
	dare    func(now clock.Instant, j core.Judgement) time.Duration // instead of share
	fixed   func() time.Duration                                    // instead of both, whatever the limit is
	holds   wire.Kind
	serves  audience
	scratch effect.Output
	held    []heldSend
}

type heldSend struct {
	due  clock.Instant
	send effect.Send
}

// Step implements core.Machine.
func (d *hoarder) Step(now clock.Instant, in core.Input, out *effect.Output) {
	d.scratch.Reset()
	d.Machine.Step(now, in, &d.scratch)
	pass(&d.scratch, out)
	for _, s := range d.scratch.Sends {
		if s.Msg == nil || s.Msg.Kind() != d.holds || len(d.held) >= memory {
			out.Sends = append(out.Sends, s)
			continue
		}
		s.To = d.receivers(s.To)
		d.held = append(d.held, heldSend{now.Add(d.pause(now)), s})
	}
	kept := d.held[:0]
	for _, h := range d.held {
		if h.due <= now {
			out.Sends = append(out.Sends, h.send)
		} else {
			kept = append(kept, h)
		}
	}
	d.held = kept
}

// pause is how long it dares to wait: a part of its limit less the way there and back, which the acceptable time contains.
func (d *hoarder) pause(now clock.Instant) time.Duration {
	if d.fixed != nil {
		return d.fixed()
	}
	s, ok := d.Machine.(interface{ Status() core.Status })
	if !ok {
		return d.host.Pause
	}
	j := s.Status().Judgement
	if j.Limit > time.Minute {
		return d.host.Pause // nobody has measured yet
	}
	if d.dare != nil {
		return d.dare(now, j)
	}
	return max(0, min(j.Limit-j.Acceptable, j.Usual)) * d.share / 1000
}

// Deadline implements core.Machine.
func (d *hoarder) Deadline() clock.Instant {
	first := d.Machine.Deadline()
	for _, h := range d.held {
		first = min(first, h.due)
	}
	return first
}
