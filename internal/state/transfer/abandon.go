package transfer

import (
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
)

// lost reports whether the fetcher should abandon its target for the next one. For a newer checkpoint, the refusals of
// 2f+k peers suffice: all others may be down or Byzantine, and could delay the transfer by silence or by a trickle.
func (f *Fetcher) lost(now clock.Instant) bool {
	refused, others := 0, 0
	for i := range f.helpers {
		switch h := &f.helpers[i]; {
		case group.ID(i+1) == f.o.Self:
		case h.liar || now < h.away:
			refused++
		default:
			others++
		}
	}
	superseded := f.next.Ordinal > f.target.Ordinal && refused >= max(1, (f.o.N+f.o.F-1)/2)
	return others == 0 || superseded || now >= f.patience()
}

// patience returns when the fetcher abandons its target for the next one even without refusals.
func (f *Fetcher) patience() clock.Instant {
	until := f.useful.Add(stuckLimit)
	if f.givers.Len() <= f.o.F {
		until = min(until, f.began.Add(aloneLimit))
	}
	return until
}
