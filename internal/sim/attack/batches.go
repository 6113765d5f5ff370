package attack

import (
	"slices"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

// alterBatches sends an altered copy before each request that has a signed batch. It is not among the Behaviours,
// because it does nothing unless clients send batches.
func alterBatches() Behaviour {
	return Behaviour{
		Name: "alter-batches", Does: "splits, extends, reorders or renumbers its clients' signed batches",
		Wrap: editOnly(func(h *Host, s effect.Send, m *wire.PreorderRequest, put func(effect.Send)) {
			for _, batch := range wire.Batches(m.Updates) {
				if len(batch) > 1 {
					altered := &wire.PreorderRequest{Seq: m.Seq, Updates: h.alter(batch), NotBefore: m.NotBefore}
					put(effect.Send{To: s.To.Without(h.Self), Class: s.Class, Signed: h.Sign(altered)})
					break
				}
			}
			put(s)
		}),
	}
}

// alter returns other updates under the signature of a batch.
func (h *Host) alter(batch wire.Batch) wire.Batch {
	b, last := slices.Clone(batch), len(batch)-1
	switch h.Rand.IntN(6) {
	case 0:
		return b[:last]
	case 1:
		b[1].Sig = b[0].Sig
		return b[1:]
	case 2:
		return append(b, wire.Update{Client: b[0].Client, Seq: b[last].Seq + 1, Payload: []byte("forged")})
	case 3:
		b[0].Payload, b[last].Payload = b[last].Payload, b[0].Payload
	case 4:
		b[last].Payload = []byte("forged")
	default:
		for i := range b {
			b[i].Seq++
		}
	}
	return b
}
