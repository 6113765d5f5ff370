package datagram

import (
	"cmp"

	"github.com/primebft/prime/internal/proto/clock"
)

// horizon returns the last transmission among the segments that an acknowledgement newly covers, or now if there are
// none. A later retransmission was still in flight when the peer received them.
func (l *Link) horizon(now clock.Instant, a *ack) clock.Instant {
	var latest clock.Instant
	visit := func(n uint64, missing bool) {
		if g := l.out.at(n); !missing && !g.acked {
			latest = max(latest, g.sent)
		}
	}
	for n := l.out.base; n <= a.upTo; n++ {
		visit(n, false)
	}
	l.each(a, visit)
	return cmp.Or(latest, now)
}

// receipt is the XOR of the secrets of all that an acknowledgement claims.
func (l *Link) receipt(a *ack) uint64 {
	s := &l.out
	x := s.proven
	for n := s.base; n <= a.upTo; n++ {
		x ^= s.at(n).secret
	}
	l.each(a, func(n uint64, missing bool) {
		if !missing {
			x ^= s.at(n).secret
		}
	})
	return x
}

// each calls f for all segments beyond a.upTo that an acknowledgement speaks of.
func (l *Link) each(a *ack, f func(n uint64, missing bool)) {
	ranges := a.missing
	for i := range int(a.beyond) {
		for len(ranges) > 0 && i >= int(ranges[0].first)+int(ranges[0].count) {
			ranges = ranges[1:]
		}
		f(a.upTo+1+uint64(i), len(ranges) > 0 && i >= int(ranges[0].first))
	}
}
