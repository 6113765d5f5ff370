package membership

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
)

// A new replica can be set up from a change file. If key rotations come before that change, the epoch of its
// cluster.toml never begins: the rebased change begins a later one, in which its peers may all have other keys.
//
// If the change is abandoned, no epoch begins. Its f may then be too low to protect the replica, whose key a later
// change can list again. So a replica whose configuration has former_f accepts nothing until the change is confirmed.

// rereadAfter is how long a history may bring nothing new before it is read again. Its source is not authenticated, so
// one false answer must not count forever.
const rereadAfter = 5 * time.Minute

// lacksCompletion is the status of a replica that cannot join without the completion of a forced reconfiguration.
const lacksCompletion = "no peer shows that the forced reconfiguration was completed; submit it again, or, if its " +
	"key is lost, make another change and set this replica up again; " +
	`see "Finish an interrupted change" in docs/operate/disaster-recovery.md`

// peerHistory is how far a new replica has read the reconfigurations of one peer.
type peerHistory struct {
	peer  config.Replica // with the last keys that its identity key has certified
	epoch uint32         // begun by the last document that was read
	at    clock.Instant  // when that was
	// change is the first change by operators if that admits the replica, and otherwise nil.
	change *reconfig.Document
	digest [32]byte // of change
	ended  bool     // the first change by operators is another one
}

// awaitsConfirmation reports whether the replica must not trust f+1 members of its configuration yet. The wait ends
// when it stores the change that began its epoch, or follows the rebased one.
func (m *Member) awaitsConfirmation() bool {
	if m.cfg.Cluster.FormerF == 0 || m.self.Executed > 0 || !m.lacksRecordOfEpoch() {
		return false
	}
	m.out.State = Confirming
	m.out.Why = "too few peers confirm that its epoch began; submit the change again, or use the current cluster.toml"
	if m.cfg.Cluster.Survivors != [32]byte{} {
		// No number of peers replaces the completion: operators can abandon a change that all of them have accepted.
		m.out.Why = lacksCompletion
		anyKey := slices.Clone(m.others) // a completion is valid from any source
		for i := range anyKey {
			anyKey[i].Key = ""
		}
		return m.fetchOrigin(anyKey, isCompleted) == nil
	}
	d := m.admission()
	if d == nil || d.Change.Epoch > m.cfg.Cluster.Epoch {
		m.out.Follow = d
		return true
	}
	return m.cfg.Changes.Begin(d) != nil
}

// withF returns the replica's configuration with at least the given f, for counting confirmations.
func (m *Member) withF(f int) *config.Cluster {
	c := m.cfg.Cluster
	c.F = max(c.F, f)
	return &c
}

// admission returns the change that has made the replica a member, or nil. It must have the replica's own configuration
// except for rotations, and more than max(f, former_f) members of that configuration must show it, each at its signed
// address and with a session key that its identity key has certified.
func (m *Member) admission() *reconfig.Document {
	if !m.mayAwaitAdmission() {
		m.histories = nil
		return nil
	}
	if m.histories == nil {
		m.histories = map[Peer]*peerHistory{}
	}
	shown := map[Peer]*Answer{}
	shows := func(p Peer) ([32]byte, bool) {
		h := m.readHistory(p)
		if h.change == nil {
			return h.digest, false
		}
		epoch := h.change.Change.Epoch
		a := m.ask(Question{Topic: AskNext, To: peerOf(&h.peer), Epoch: epoch - 1})
		shown[p] = a
		return h.digest, a.first(epoch) != nil && a.digest == h.digest
	}
	// A change that adds no replica can leave only former_f peers. All of them must then suffice to recover a lost disk.
	formerF := min(m.cfg.Cluster.FormerF, len(m.others)-1)
	digest, ok := agree(m, m.withF(formerF), shows)
	if !ok {
		return nil
	}
	var copies []*Answer
	for _, p := range m.others {
		if its, ok := shows(p); ok && its == digest {
			copies = append(copies, shown[p])
		}
	}
	return m.bestCopy(copies)
}

// bestCopy chooses among the copies of a confirmed change, one of which is from a correct peer; nil means wait. The
// digest does not cover signatures, and a new replica does not know which operators had to sign.
func (m *Member) bestCopy(copies []*Answer) *reconfig.Document {
	peers := map[string]int{} // by set of signers
	for _, a := range copies {
		if set := a.signerSet(); set != "" {
			peers[set]++
		}
	}
	best := slices.MaxFunc(copies, func(a, b *Answer) int {
		x, y := a.signerSet(), b.signerSet()
		return cmp.Or(peers[x]-peers[y], len(x)-len(y))
	})
	if len(peers) <= 1 || peers[best.signerSet()] > max(m.cfg.Cluster.F, m.cfg.Cluster.FormerF) {
		return best.Changes[0]
	}
	// Correct peers can have different signatures too, so the wait for more copies must end.
	if m.chooseAt = cmp.Or(m.chooseAt, m.now.Add(AnswerTime)); m.now < m.chooseAt {
		m.out.Wake = min(m.out.Wake, m.chooseAt)
		return nil
	}
	for _, a := range slices.Insert(copies, 0, best) {
		if d := a.Changes[0]; d.CheckSigned(d.Change.Operators) == nil { // most changes keep the operators
			return d
		}
	}
	return best.Changes[0]
}

// lacksRecordOfEpoch reports whether the replica has neither a checkpoint nor a document to show that its epoch began.
// Operators cannot reconfigure a cluster that allows resets.
func (m *Member) lacksRecordOfEpoch() bool {
	return m.self.Newest == 0 && m.cfg.Roll == nil && m.cfg.Changes != nil && len(m.cfg.Changes.After(0)) == 0
}

// mayAwaitAdmission reports whether the replica has taken no part in an epoch that an ordinary change was to begin, and
// has no record that it began.
func (m *Member) mayAwaitAdmission() bool {
	c, s := &m.cfg.Cluster, &m.self
	return (s.Stateless || s.Forgetful || s.Memory != nil) && feature.RebasedChanges.In(c.Rules) &&
		c.BegunBy != [32]byte{} && c.RotatedFrom == [32]byte{} && m.lacksRecordOfEpoch()
}

// readHistory continues to read a peer's reconfigurations. It asks for one at a time, so a history of any length needs
// neither more memory nor a longer timeout. Gaps do no harm unless they hide the peer's own keys.
func (m *Member) readHistory(p Peer) *peerHistory {
	c, h := &m.cfg.Cluster, m.histories[p]
	if h == nil {
		h = &peerHistory{epoch: c.Epoch - 1, at: m.now}
		h.peer, _ = c.Replica(p.ID)
		m.histories[p] = h
	}
	if m.now.Sub(h.at) > rereadAfter {
		*h = peerHistory{peer: h.peer, epoch: c.Epoch - 1, at: m.now}
	}
	for p.Key = ""; !h.ended; {
		a := m.ask(Question{Topic: AskNext, To: p, Epoch: h.epoch})
		if a == nil || len(a.Changes) == 0 {
			break
		}
		d := a.Changes[0]
		if d.Change.Epoch <= h.epoch || d.Change.Cluster != c.ID {
			break
		}
		switch h.epoch, h.at, h.peer = d.Change.Epoch, m.now, d.RotatedKeys(h.peer); {
		case !d.ByOperators() || h.change != nil:
		case m.admitsLater(&d.Change), c.FormerF > 0 && d.Change.Next.Digest() == m.digest:
			h.change, h.digest = d, a.digest
		default:
			h.ended = true
		}
	}
	return h
}

// admitsLater reports whether a change gives a later epoch the configuration and operators that the replica has.
// Addresses may differ, because they can be edited locally.
func (m *Member) admitsLater(c *reconfig.Change) bool {
	operators, err := m.cfg.Operators()
	return c.Epoch > m.cfg.Cluster.Epoch && c.Survivors == nil &&
		reconfig.RotatedLike(m.cfg.Cluster, &c.Next).Digest() == c.Next.Digest() &&
		(err != nil || bytes.Equal(operators.Encode(), c.Operators.Encode()))
}

// inEpoch reports whether a peer runs the replica's epoch. The number alone does not decide: another change may have
// begun an epoch with the number for which a new replica was set up. r may be nil.
func (m *Member) inEpoch(r *Report) bool {
	return r != nil && r.Epoch == m.cfg.Cluster.Epoch && r.Config == m.digest
}
