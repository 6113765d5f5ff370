package membership

import (
	"bytes"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
)

// A new replica can be set up from a change file. If key rotations come before that change, the epoch of its
// cluster.toml never begins: the rebased change begins a later one, in which its peers may all have other keys.

// rereadAfter is how long a history may bring nothing new before it is read again. Its source is not authenticated, so
// one false answer must not count forever.
const rereadAfter = 5 * time.Minute

// planAdmission plans to follow the change that has made a new replica a member. The change must have the replica's own
// configuration except for rotations. More than max(f, former_f) members of that configuration must show it, each at
// its signed address and with a session key that its identity key has certified.
//
// With former_f, the target can also be the change that began the replica's own epoch; see fetchProofOfEpoch.
func (t *epochTracker) planAdmission() *followPlan {
	if !t.mayAwaitAdmission() {
		t.histories = nil
		return nil
	}
	if t.histories == nil {
		t.histories = map[Peer]*peerHistory{}
	}
	shown := map[Peer]*claim{}
	shows := func(p Peer) ([32]byte, bool) {
		h := t.readHistory(p)
		if h.change == nil {
			return h.digest, false
		}
		epoch := h.change.Change.Epoch
		a := t.ask(Question{Topic: AskNext, To: peerOf(&h.peer), Epoch: epoch - 1})
		shown[p] = a
		return h.digest, a.first(epoch) != nil && a.digest == h.digest
	}
	// A change that adds no replica can leave only former_f peers. They must then suffice to recover a lost disk.
	formerF := min(t.cfg.Cluster.FormerF, len(t.others)-1)
	digest, ok := agree(t.observer, t.withF(formerF), shows)
	if !ok {
		return nil
	}
	var copies []*claim
	for _, p := range t.others {
		if its, ok := shows(p); ok && its == digest {
			copies = append(copies, shown[p])
		}
	}
	return planFor(routeAdmission, t.bestCopy(copies))
}

// mayAwaitAdmission reports whether the replica has taken no part in an epoch that an ordinary change was to begin, and
// has no record that it began.
func (o *observer) mayAwaitAdmission() bool {
	c, s := &o.cfg.Cluster, &o.self
	return (s.Stateless || s.Forgetful || s.Memory != nil) && feature.RebasedChanges.In(c.Rules) &&
		c.BegunBy != [32]byte{} && c.RotatedFrom == [32]byte{} && o.lacksRecordOfEpoch()
}

// lacksRecordOfEpoch reports whether the replica has neither a checkpoint nor a document to show that its epoch began.
// Operators cannot reconfigure a cluster that allows resets.
func (o *observer) lacksRecordOfEpoch() bool {
	return o.self.Newest == 0 && o.cfg.Roll == nil && o.cfg.Changes != nil && len(o.cfg.Changes.After(0)) == 0
}

// peerHistory is how far a new replica has read the reconfigurations of one peer.
type peerHistory struct {
	peer  config.Replica // with the last keys that its identity key has certified
	epoch uint32         // begun by the last document that was read
	at    clock.Instant  // when that was
	// change is the first change by operators if that admits the replica, and otherwise nil.
	change   *reconfig.Document
	digest   [32]byte // of change
	diverged bool     // the first change by operators is another one
}

// readHistory continues to read a peer's reconfigurations. It asks for one at a time, so a history of any length needs
// neither more memory nor a longer timeout. Gaps do no harm unless they hide the peer's own keys.
func (t *epochTracker) readHistory(p Peer) *peerHistory {
	c, h := &t.cfg.Cluster, t.histories[p]
	if h == nil {
		h = &peerHistory{epoch: c.Epoch - 1, at: t.now}
		h.peer, _ = c.Replica(p.ID)
		t.histories[p] = h
	}
	if t.now.Sub(h.at) > rereadAfter {
		*h = peerHistory{peer: h.peer, epoch: c.Epoch - 1, at: t.now}
	}
	for !h.diverged {
		a := t.ask(Question{Topic: AskNext, To: anyKey(p), Epoch: h.epoch})
		if a == nil || len(a.Changes) == 0 {
			break
		}
		d := a.Changes[0]
		if d.Change.Epoch <= h.epoch || d.Change.Cluster != c.ID {
			break
		}
		h.epoch, h.at, h.peer = d.Change.Epoch, t.now, d.RotatedKeys(h.peer)
		switch {
		case !d.ByOperators() || h.change != nil:
		case t.admitsLater(&d.Change), c.FormerF > 0 && d.Change.Next.Digest() == t.digest:
			h.change, h.digest = d, a.digest
		default:
			h.diverged = true
		}
	}
	return h
}

// admitsLater reports whether a change gives a later epoch the configuration and operators that the replica has.
// Addresses may differ, because they can be edited locally.
func (t *epochTracker) admitsLater(c *reconfig.Change) bool {
	operators, err := t.cfg.Operators()
	return c.Epoch > t.cfg.Cluster.Epoch && c.Survivors == nil &&
		reconfig.RotatedLike(t.cfg.Cluster, &c.Next).Digest() == c.Next.Digest() &&
		(err != nil || bytes.Equal(operators.Encode(), c.Operators.Encode()))
}
