package gateway

import (
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sys/quota"
)

// Ordering paces new updates. These limits are for the work that an update causes without being ordered, in units of
// one byte of reply. A correct client stays far below them. See docs/internals/limits.md.
const (
	workRate  = 256 << 20 // a second, shared by package quota
	workBurst = 32 << 20
	// freeResult is by how many bytes a stored result may exceed the repeated update without a charge.
	freeResult = 1 << 10
	// forgeryCost is charged for an update with an invalid signature, and again for each voteBytes of an invalid
	// reconfiguration certificate.
	forgeryCost = 64 << 10
	voteBytes   = 64
	// memberCost is charged for answering a member of a batch without ordering it.
	memberCost = 1 << 10
)

// partyOf returns who is charged for a session.
func (g *Gateway) partyOf(s *session) quota.Party {
	if g.cfg.Listed != nil && g.cfg.Listed(s.client) {
		return quota.Key(s.client)
	}
	return quota.Address(s.raw.RemoteAddr())
}

// chargeRepeat charges for sending the stored result of member i of a batch again. Members after the first cost their
// client only four bytes, so nothing is free for them.
func (s *session) chargeRepeat(batch wire.Batch, i int, r *reply.Reply) {
	if extra := len(r.Result) - len(batch[i].Payload); i > 0 {
		s.charge(max(extra, 0) + memberCost)
	} else if extra > freeResult {
		s.charge(extra)
	}
}

// chargeForgery charges for the verification of a batch that failed it, and for its refusals.
func (s *session) chargeForgery(batch wire.Batch) {
	signatures := 1
	for i := range batch {
		if votes := s.g.cfg.Votes; votes != nil && votes(batch[i].Payload) {
			signatures += len(batch[i].Payload) / voteBytes
		}
	}
	s.charge(signatures*forgeryCost + (len(batch)-1)*memberCost)
}

func (s *session) charge(cost int) {
	s.g.work.Charge(s.party, cost)
	s.settled.Store(false)
}

// awaitQuota waits for the party's debt before the session's first update, and before the next one after a charge. It
// returns false if the session is ended meanwhile.
func (s *session) awaitQuota() bool {
	if s.settled.Swap(true) || s.g.work.Wait(noWait, s.party, 0) {
		return true
	}
	s.reportBacklog()
	return s.g.work.Wait(s.ended.Done(), s.party, 0)
}

// noWait is a closed channel.
var noWait = func() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()
