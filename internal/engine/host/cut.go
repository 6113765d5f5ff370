package host

import (
	"encoding/binary"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Under protocol version 1 the cut is the first checkpoint that is due at or after the decision. The core counts from
// its anchor, the last checkpoint that was due or installed. A replica that has installed an unscheduled checkpoint has
// another anchor than its peers, and cannot tell. So it delivers nothing from the decision on until they confirm it:
//
//  1. Each replica proposes its anchor, and endorses, once, an anchor that f+1 replicas propose.
//  2. A replica follows its own schedule if a quorum endorses its anchor, or f+1 peers have voted for its cut.
//  3. Otherwise it fetches the checkpoint that f+1 peers have voted for, which names the cut.
//
// Earlier releases send only the vote, which therefore counts as an endorsement (docs/adr/0016-checkpoints.md).

// cutAgreement is that state. It is nil under later protocol versions, where the decision itself is the cut.
type cutAgreement struct {
	anchor  uint64            // last checkpoint before the decision that was due or installed; 0: none
	notices []cutNotice       // the latest of each replica
	held    []effect.Delivery // from the decision to the next checkpoint that is due here
	hole    uint64            // this ordinal and all later ones are dropped; 0: none

	endorseAt, repeatAt clock.Instant
}

// anchored is the core of protocol version 1.
type anchored interface{ Anchor() uint64 }

// cutNotice is a replica's proposal and endorsement. Both are an anchor plus one, or 0 for none.
type cutNotice struct {
	change                      [32]byte
	decided, proposed, endorsed uint64
}

// noticeTag starts the first digest of a RECALL that carries a cutNotice. Protocol version 1 cannot get a new kind of
// message, and its cores ignore a RECALL of unknown digests.
const noticeTag = "primecut"

func (n cutNotice) message() *wire.Recall {
	b := []byte(noticeTag)
	for _, number := range [...]uint64{n.decided, n.proposed, n.endorsed} {
		b = binary.LittleEndian.AppendUint64(b, number)
	}
	return &wire.Recall{Digests: []wire.Digest{wire.Digest(b), n.change}}
}

// observe records a verified message, which may be nil, if the host needs it beside a frozen core.
func (h *Host) observe(env *wire.Envelope) {
	if h.frozenVotes == nil || env == nil || env.Epoch != h.cfg.Core.Epoch || !h.cfg.Core.Group.Has(env.Sender) {
		return
	}
	switch m := env.Msg.(type) {
	case *wire.Checkpoint:
		h.frozenVotes.OnVote(h.now, env, &effect.Output{})
	case *wire.CheckpointProof:
		h.frozenVotes.OnProof(env, &effect.Output{})
	case *wire.Recall:
		if h.cut != nil && env.Sender != h.cfg.Core.Self {
			h.cut.notices[env.Sender.Index()].update(m)
		}
	}
}

// update reads the notice in a RECALL, if it has one. An older notice, reordered or relayed by a Byzantine replica,
// does not erase a later one.
func (n *cutNotice) update(m *wire.Recall) {
	if len(m.Digests) == 2 && string(m.Digests[0][:len(noticeTag)]) == noticeTag {
		r := wire.NewReader(m.Digests[0][len(noticeTag):])
		*n = cutNotice{m.Digests[1], r.U64(), max(n.proposed, r.U64()), max(n.endorsed, r.U64())}
	}
}

// unconfirmed reports whether the epoch is ending, and this replica cannot rely on its own schedule for the cut.
func (h *Host) unconfirmed() bool {
	return h.cut != nil && h.end.Decided != 0 && h.end.Cut == 0 && h.end.Confirmed != h.cut.anchor+1
}

// track moves the anchor to a delivery before the decision that resets the core's counters.
func (c *cutAgreement) track(d *effect.Delivery) {
	if c != nil && (d.Jump != nil || d.State != nil) {
		c.anchor = d.Ordinal
	}
}

// candidate returns the cut by this replica's schedule, or 0 if the core has not reached it.
func (c *cutAgreement) candidate() uint64 {
	if n := len(c.held); n > 0 && c.held[n-1].State != nil {
		return c.held[n-1].Ordinal
	}
	return 0
}

// hold keeps deliveries up to the candidate. If the cut is later, the application continues from its checkpoint.
func (c *cutAgreement) hold(all []effect.Delivery) {
	for i := 0; i < len(all) && c.candidate() == 0; i++ {
		c.held = append(c.held, all[i])
	}
	if last := c.candidate(); last != 0 {
		c.hole = last + 1
	}
}

// afterHole reports whether an ordinal must not be delivered, because its predecessors may have been dropped.
func (c *cutAgreement) afterHole(ordinal uint64) bool {
	return c != nil && c.hole != 0 && ordinal >= c.hole
}

// release delivers the held ordinals that belong to the epoch.
func (h *Host) release() {
	if c := h.cut; c != nil {
		from := len(h.out.Deliver)
		h.out.Deliver, c.held = append(h.out.Deliver, c.held...), nil
		h.deliver(from)
	}
}

// confirm lets the replica follow its own schedule.
func (h *Host) confirm() {
	h.end.Confirmed = h.cut.anchor + 1
	h.ends()
	h.release()
}

// agreeOnCut advances the agreement.
func (h *Host) agreeOnCut() {
	c, e := h.cut, &h.end
	if c == nil {
		return
	}
	own := &c.notices[h.cfg.Core.Self.Index()]
	before := *own
	*own = cutNotice{e.Change, e.Decided, e.Confirmed, e.Endorsed}
	if len(c.held) > 0 {
		own.proposed = c.anchor + 1
	}
	if h.endorse(); e.Decided == 0 {
		return
	}
	own.endorsed = e.Endorsed
	if len(c.held) > 0 {
		h.resolveCut()
	}
	if *own == before && h.now < c.repeatAt {
		return
	}
	c.repeatAt = h.now.Add(h.timing.Retransmit)
	others := h.cfg.Core.Group.Others(h.cfg.Core.Self)
	h.out.Sends = append(h.out.Sends, effect.Send{To: others, Class: wire.Bounded, Msg: own.message()})
	if s := e.stable; s != nil && s.Proof != nil && s.Ordinal == e.Cut { // its votes are no longer repeated
		h.out.Sends = append(h.out.Sends, effect.Send{To: others, Class: wire.Bounded, Msg: s.Proof})
	}
}

// endorse endorses an anchor that f+1 replicas propose. One of them is correct, so a replica that is behind also learns
// the decision from them: it may be unable to catch up before the checkpoint of the cut exists. Unless a quorum
// proposes the anchor, the replica first waits for the other proposals, so that all break a tie alike.
func (h *Host) endorse() {
	c, e, g := h.cut, &h.end, h.cfg.Core.Group
	if e.Endorsed != 0 {
		return
	}
	switch n, count := c.favourite(); {
	case count < g.OneCorrect():
		c.endorseAt = h.now.Add(2 * h.timing.Retransmit)
	case count >= g.Quorum() || h.now >= c.endorseAt:
		e.Change, e.Decided, e.Endorsed = n.change, n.decided, n.proposed
		h.ends()
	}
}

// favourite returns the most frequent proposal, with the lowest anchor among equally frequent ones, and its count.
func (c *cutAgreement) favourite() (best cutNotice, most int) {
	for _, n := range c.notices {
		if n.proposed == 0 {
			continue
		}
		count := 0
		for _, other := range c.notices {
			if other.endorsed = n.endorsed; other == n {
				count++
			}
		}
		if count > most || count == most && n.proposed < best.proposed {
			best, most = n, count
		}
	}
	return best, most
}

// resolveCut confirms this replica's schedule, or has the last checkpoint of its peers fetched.
func (h *Host) resolveCut() {
	c, e := h.cut, &h.end
	support := h.votes().VotersAt(c.candidate())
	for i, n := range c.notices {
		if n.endorsed == c.anchor+1 {
			support = support.With(group.FromIndex(i))
		}
	}
	theirs := h.votes().Newest()
	voted := theirs.Ordinal >= e.Decided
	executed, _, _ := h.core.Progress()
	switch {
	case support.Len() >= h.cfg.Core.Group.Quorum() || voted && theirs.Ordinal == c.candidate():
		h.confirm()
	case voted && (executed >= theirs.Ordinal || c.candidate() != 0) && h.now >= e.again:
		h.out.Lacks, e.again = &theirs, h.now.Add(10*tryAgain)
	}
}
