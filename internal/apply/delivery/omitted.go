package delivery

import (
	"slices"

	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/session"
)

// omitted is the outcomes of the updates of an ordinal that are not in the stream.
type omitted struct {
	dropped []effect.Refusal // Expired only if the number can never be executed
	claims  []reply.Reply
}

// omittedOf returns those of a delivery, or nil if there are none.
func omittedOf(d *effect.Delivery, epoch uint32) *omitted {
	if len(d.Dropped)+len(d.Claims) == 0 {
		return nil
	}
	o := &omitted{slices.Clone(d.Dropped), make([]reply.Reply, len(d.Claims))}
	for i := range o.dropped {
		if f := &o.dropped[i]; f.Why == effect.Expired && session.TooFarAhead(f.Seq, d.Time) {
			f.Why = effect.Unavailable
		}
	}
	for i, c := range d.Claims {
		o.claims[i] = reply.Reply{Key: reply.Key{Client: c.Client, Seq: c.Seq}, Epoch: epoch, Ordinal: d.Ordinal,
			Payload: c.Payload, Claim: true}
	}
	return o
}
