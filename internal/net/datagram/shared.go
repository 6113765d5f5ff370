package datagram

import (
	"github.com/primebft/prime/internal/net/fairqueue"
	"github.com/primebft/prime/internal/proto/clock"
)

// unknownRate is what a link without a configured rate is taken to carry when repair is bounded, bits/s.
const unknownRate = 100e6

// repairShare is the part of a link that repair may use: one in so many bytes.
const repairShare = 4

// Shared is what all classes of one link to a peer have in common: how much may be repaired, and whether the link loses
// anything at all. A peer that asks for everything again spends its own link's budget and nobody else's.
type Shared struct {
	repair   clock.Budget
	rate     clock.ByteRate // of repair
	lossy    clock.Instant  // until when it counts as a link that loses packets
	single   bool           // see SendOnce
	adaptive bool           // the link has no configured rate
	joining  joining
	narrowed clock.Instant // when a link last found that only small datagrams arrive
}

// NewShared returns the state of a link with a rate in bits/s; 0 if none is configured.
func NewShared(rateBits int64) *Shared {
	s := &Shared{adaptive: rateBits <= 0}
	if s.adaptive {
		rateBits = unknownRate
	}
	perSecond := int(rateBits / 8 / repairShare)
	s.rate = fairqueue.Contract{Rate: perSecond, Burst: max(4*Payload, perSecond/20)}.ByteRate()
	return s
}

// SendOnce stops or resumes the second copies that a link with losses sends.
func (s *Shared) SendOnce(once bool) { s.single = once }

// nextRepair returns the instant from which the budget allows a retransmission.
func (s *Shared) nextRepair() clock.Instant { return s.repair.Next(s.rate) }

// spend takes n bytes of the budget if it is not used up.
func (s *Shared) spend(now clock.Instant, n int) bool {
	if now < s.nextRepair() {
		return false
	}
	s.repair.Spend(now, s.rate, n)
	return true
}

// lost notes that something was lost.
func (s *Shared) lost(now clock.Instant) { s.lossy = now.Add(lossMemory) }
