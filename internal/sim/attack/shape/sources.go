package shape

import (
	"slices"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/order"
	"github.com/primebft/prime/internal/core/preorder"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// sources is the state for creating requests and proposals, the two series that a replica can extend at will.
type sources struct {
	seq      uint64           // of the last request
	open     []*wire.Envelope // requests that are not executed, ascending
	resend   []*wire.Envelope // those of them that are to be sent again
	resendAt clock.Instant    // when to send them again, unless one is executed
	proposal *wire.PrePrepare // the replica's latest
	rows     wire.Rows        // the latest summaries
}

// observe notes a message that the core receives. e may be nil.
func (a *Adversary) observe(e *wire.Envelope) {
	if e == nil {
		return
	}
	switch m := e.Msg.(type) {
	case *wire.Summary:
		a.rows[e.Sender.Index()] = e
	case *wire.PrePrepare:
		if e.Sender == a.seat.Config.Self && !a.conflicts(m) {
			a.proposal = m
		}
	}
}

// conflicts reports whether a new message of the core may have the number of a created one, which would prove the
// replica faulty.
func (a *Adversary) conflicts(m wire.Message) bool {
	switch m := m.(type) {
	case *wire.PreorderRequest:
		return true
	case *wire.PrePrepare:
		last := a.proposal
		return last != nil && (m.View < last.View || m.View == last.View && m.Ordinal <= last.Ordinal)
	}
	return false
}

// request sends the next request, or an earlier one again if the sequence is stuck.
func (a *Adversary) request(r *Rule) {
	c := &a.seat.Config
	if open := int(a.seq - a.seat.Core.ExecutionVector()[c.Self.Index()].Seq); open < len(a.open) || open == 0 {
		a.open = slices.Delete(a.open, 0, len(a.open)-open)
		a.resendAt = a.now.Add(2 * c.Timing.Retransmit)
	}
	switch {
	case len(a.resend) > 0:
		a.send(c.Group.All(), wire.Bounded, a.resend[0])
		a.resend, a.resendAt = a.resend[1:], a.now.Add(2*c.Timing.Retransmit)
	case len(a.open) < min(r.Count, 2*core.LaneWindow(c.Limits)):
		a.open = append(a.open, a.create(wire.Bounded, a.nextRequest(r)))
	case a.now >= a.resendAt:
		a.resend = slices.Clone(a.open)
	}
}

// Client returns the client of the updates that a Byzantine replica creates.
func Client(id group.ID) wire.ClientID { return wire.ClientID{0xff, byte(id)} }

// nextRequest fills a request with copies of one update. They cost the protocol as much as distinct ones, unless
// clients sign: each then gets its own number and signature.
func (a *Adversary) nextRequest(r *Rule) *wire.PreorderRequest {
	c := &a.seat.Config
	size := min(r.Size, c.Limits.RequestBytes)
	count := min(max(1, r.Updates, (size+c.Limits.UpdateBytes-1)/c.Limits.UpdateBytes), c.Limits.RequestUpdates)
	u := wire.Update{Client: Client(c.Self), Seq: 1, Payload: make([]byte, size/count)}
	a.seq++
	m := &wire.PreorderRequest{Seq: a.seq, Updates: slices.Repeat([]wire.Update{u}, count)}
	for i := 0; a.seat.SignUpdate != nil && i < count; i++ {
		m.Updates[i].Seq = 2 * (a.seq*uint64(c.Limits.RequestUpdates) + uint64(i)) // no two form a batch
		a.seat.SignUpdate(&m.Updates[i])
	}
	if r.Action == Offer {
		m.NotBefore = c.Wall + int64(a.now) - int64(preorder.TimeLag)
	}
	return m
}

// propose follows the replica's latest proposal with another one. The core continues after it.
func (a *Adversary) propose(r *Rule) {
	c, last := &a.seat.Config, a.proposal
	executed, _, _ := a.seat.Core.Progress()
	if last == nil || last.View != a.seat.Core.InstalledView() || last.Ordinal >= executed+uint64(r.Count) {
		return
	}
	rows, size := make(wire.Rows, len(a.rows)), 0
	for i, row := range a.rows {
		if row != nil && size+len(row.Raw) <= r.Size {
			rows[i], size = row, size+len(row.Raw)
		}
	}
	a.create(wire.Timely, &wire.PrePrepare{View: last.View, Ordinal: last.Ordinal + 1, Rows: rows,
		Incarnations: last.Incarnations, Base: order.Extend(c.Group, c.Limits.InFlight, last.Base, last).Eligible})
}

// create signs a message, sends it to all peers, and gives it to the core as its own.
func (a *Adversary) create(class wire.Class, m wire.Message) *wire.Envelope {
	e := a.seat.Sign(m)
	a.send(a.seat.Config.Group.All(), class, e)
	a.stepCore(core.Input{Message: e})
	return e
}
