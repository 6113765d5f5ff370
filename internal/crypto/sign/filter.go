package sign

import (
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// This file decides which messages are dropped unverified. A consumer that has fallen behind would otherwise spend its
// time on messages that it then ignores, and never catch up. Only the consumer says what it no longer needs, because a
// filter that drew its own conclusions could disagree with the core. For example, a valid VC-PROOF does not make the
// shares of its view needless: replicas need them to challenge the leader. The filter lags behind the core, so the core
// must not depend on it.

// SetNeeds tells the pool which messages the consumer still has a use for.
func (p *Pool) SetNeeds(n wire.Needs) {
	p.executed.Store(n.Executed)
	p.ordered.Store(n.Ordered)
	p.farthest.Store(n.Farthest)
	p.proven.Store(n.Proven)
	p.leader.Store(uint32(n.Leader))
	p.Executed(n.Requests)
}

// worthwhile verifies e, unless the consumer has no use for it. If e is passed on although it is beyond the consumer's
// window, end is where that ended.
func (p *Pool) worthwhile(from group.ID, e *wire.Envelope, verify func(*wire.Envelope) Reason) (
	end uint64, why Reason) {
	ahead, end := p.ahead(from, e)
	if p.superseded(e) || p.obsolete(e) || ahead == 0 && p.useless(e, end) {
		return 0, Superseded
	}
	if why = verify(e); why != 0 || ahead == 0 {
		return 0, why
	}
	p.told[from.Index()].Store(ahead)
	return end, 0
}

// superseded reports whether e is a share of a threshold signature that the consumer no longer needs. A view change has
// up to n shares of each replica. Each costs a pairing, and would delay the votes behind it.
func (p *Pool) superseded(e *wire.Envelope) bool {
	m, ok := e.Msg.(*wire.StateShare)
	return ok && m.Share != nil && m.Resolution.View <= p.proven.Load()
}

// ahead is the ordinal of a message beyond the consumer's window that is passed on all the same, or else 0, and the
// end of that window. From it the consumer learns that it has fallen behind, and has to request again what was dropped.
// One message of each peer tells that, and another one when the peer has advanced by a quarter of the window.
func (p *Pool) ahead(from group.ID, e *wire.Envelope) (ordinal, end uint64) {
	told := p.told[from.Index()].Load() // first, so that the message that set it has no later end than this one
	ordinal, end = wire.OrdinalOf(e.Msg), p.farthest.Load()
	if end == 0 || ordinal <= end || ordinal <= told {
		return 0, end
	}
	if step := (end - min(end, p.executed.Load())) / 4; told > 0 && ordinal-told < step {
		return 0, end
	}
	return ordinal, end
}

// useless reports whether e is a proposal, vote or certificate of an ordinal that the consumer no longer looks at, or
// that is beyond the end of its window; but for late proposals, which may prove the leader faulty. Such a message is
// dropped before anything in it is trusted, so a forged one does no harm either.
func (p *Pool) useless(e *wire.Envelope, end uint64) bool {
	ordinal, done := wire.OrdinalOf(e.Msg), p.executed.Load()
	switch e.Kind {
	case wire.KindPrePrepare:
		done = 0
	case wire.KindCertificate:
		done = p.ordered.Load()
	}
	return end > 0 && ordinal > 0 && (ordinal <= done || ordinal > end)
}
