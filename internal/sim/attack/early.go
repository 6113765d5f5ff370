package attack

import (
	"math"
	"slices"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Attacks of Byzantine replicas on replicas that lose PREPAREs in a crash (docs/spec/ordering.md).

// falseAbstention has others time every ordinal, and helps to order none.
func falseAbstention() Behaviour {
	return ofOffers(Behaviour{
		Name: "false-abstention", Does: "says that it abstains from all ordinals, and votes for none",
		Rules: feature.EarlyVotes.Since(),
		Wrap: edit(func(_ *Host, s effect.Send, put func(effect.Send)) {
			switch m := s.Msg.(type) {
			case *wire.Prepare, *wire.Commit:
				return
			case *wire.Status:
				put(effect.Send{To: s.To, Class: s.Class, Msg: &wire.Abstain{View: m.View, Ordinal: math.MaxUint64}})
			}
			put(s)
		}),
	})
}

// hoardsProposals reports certificates whose proposals all others may have forgotten.
func hoardsProposals() Behaviour {
	return ofOffers(Behaviour{
		Name: "hoard-proposals", Does: "sends each PRE-PREPARE once at most and no COMMIT, and reports their certificates",
		Leader: true, Rules: feature.EarlyVotes.Since(),
		Wrap: edit(func(_ *Host, s effect.Send, put func(effect.Send)) {
			if s.Signed != nil && s.Signed.Kind == wire.KindPrePrepare ||
				s.Msg != nil && (s.Msg.Kind() == wire.KindCommit || s.Msg.Kind() == wire.KindCertificate) {
				return
			}
			put(s)
		}),
	})
}

// secondProposal waits for a replica that has started again, and shows it another proposal for each recent ordinal.
func secondProposal() Behaviour {
	return ofOffers(Behaviour{
		Name: "second-proposal", Does: "as leader sends replicas that start again other PRE-PREPAREs for recent ordinals",
		Leader: true, Rules: feature.EarlyVotes.Since(),
		Wrap: func(h *Host, inner core.Machine) core.Machine { return &secondProposer{Machine: inner, host: h} },
	})
}

// secondProposer has the last proposals of its machine.
type secondProposer struct {
	core.Machine
	host   *Host
	recent []*wire.PrePrepare
}

// Step implements core.Machine.
func (p *secondProposer) Step(now clock.Instant, in core.Input, out *effect.Output) {
	before := len(out.Sends)
	p.Machine.Step(now, in, out)
	for _, s := range out.Sends[before:] {
		if m, ok := s.Msg.(*wire.PrePrepare); ok {
			p.recent = append(p.recent[max(0, len(p.recent)-7):], m)
		}
	}
	if in.Message == nil || in.Message.Kind != wire.KindAbstain {
		return
	}
	for _, m := range p.recent {
		other := *m
		other.Offers = append(slices.Clone(m.Offers), p.host.ownOffer(p.host.nextOwn(m)))
		to := group.SetOf(in.Message.Sender)
		out.Sends = append(out.Sends, effect.Send{To: to, Class: wire.Timely, Signed: p.host.Sign(&other)})
	}
	p.recent = nil
}
