package core

import (
	"slices"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

// mostRetained is how many times the size of their requests the records of an ordinal may retain.
const mostRetained = 3

// inlined is the requests of an ordinal whose records would point into its proposal, and so retain all of it.
type inlined struct {
	packs []int // indices in Delivery.Packs
	bytes int   // of these requests, which is what the buffer of records accounts for
}

// add considers the last pack of a delivery, which is that of request.
func (in *inlined) add(o *ordinal, request *wire.Envelope, d *effect.Delivery) {
	last, payloads := len(d.Packs)-1, 0
	for i := len(d.Updates) - d.Packs[last].Updates; i < len(d.Updates); i++ {
		payloads += len(d.Updates[i].Payload)
	}
	if effect.SharesPayloads(len(request.Content), payloads) && slices.Contains(o.named, request) {
		in.packs, in.bytes = append(in.packs, last), in.bytes+len(request.Content)
	}
}

// detach has the payloads copied if they are only a small part of the proposal.
func (in *inlined) detach(o *ordinal, d *effect.Delivery) {
	if mostRetained*in.bytes < o.bytes {
		for _, i := range in.packs {
			d.Packs[i].Bytes = 0
		}
	}
}
