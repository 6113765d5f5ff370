package gateway

import (
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sys/quota"
)

// Ordering paces new updates. These limits are for the work that an update causes without being ordered, in units of
// one byte of reply. A correct client stays far below them. See docs/internals/request-costs.md.
const (
	workRate  = 256 << 20 // a second, shared by package quota
	workBurst = 32 << 20
	// freeResult is by how many bytes a stored result may exceed the repeated update without a charge.
	freeResult = 1 << 10
	// forgeryCost is charged for an update with an invalid signature, and again for each voteBytes of an invalid
	// reconfiguration certificate.
	forgeryCost = 64 << 10
	voteBytes   = 64
)

// partyOf returns who is charged for a session.
func (g *Gateway) partyOf(s *session) quota.Party {
	if g.cfg.Listed != nil && g.cfg.Listed(s.client) {
		return quota.Key(s.client)
	}
	return quota.Address(s.raw.RemoteAddr())
}

// chargeRepeat charges for a stored result that is sent again.
func (s *session) chargeRepeat(u *wire.Update, r *reply.Reply) {
	if extra := len(r.Result) - len(u.Payload); extra > freeResult {
		s.charge(extra)
	}
}

// chargeForgery charges for the verification of an update that failed it.
func (s *session) chargeForgery(u *wire.Update) {
	signatures := 1
	if votes := s.g.cfg.Votes; votes != nil && votes(u.Payload) {
		signatures += len(u.Payload) / voteBytes
	}
	s.charge(signatures * forgeryCost)
}

func (s *session) charge(cost int) {
	s.g.work.Charge(s.party, cost)
	s.settled.Store(false)
}

// awaitQuota waits for the party's debt before the session's first update, and before the next one after a charge. It
// returns false if the session is ended meanwhile.
func (s *session) awaitQuota() bool {
	return s.settled.Swap(true) || s.g.work.Wait(s.ended.Done(), s.party, 0)
}
