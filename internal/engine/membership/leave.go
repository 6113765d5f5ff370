package membership

import (
	"bytes"
	"slices"
	"strconv"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/group"
)

// A replica that knows the next epoch stays in the ended one for as long as its peers may need it there.

// leaves returns the change that has ended a finished epoch once the peers can do without the replica; until then, nil.
func (m *Member) leaves() (successor *reconfig.Document) {
	m.out.State = Leaving
	m.out.Why = "its epoch has ended, and it is waiting until its peers no longer need it in that epoch"
	var d *reconfig.Document
	if m.cfg.Changes != nil {
		d = m.cfg.Changes.Find(m.self.Ending.Change)
	}
	if d == nil {
		m.out.Why = "its epoch has ended, and no peer has sent it the reconfiguration that begins the next one"
		return nil
	}
	// Self.Grace falls to its minimum in a new view, until that view has measured the round-trip time.
	m.overAt, m.grace = min(m.overAt, m.now), max(m.grace, m.self.Grace)
	leaveAt := m.overAt.Add(m.grace)
	switch next := &d.Change.Next; {
	case !m.isSpared(host.Ended{Epoch: m.cfg.Cluster.Epoch, Ending: m.self.Ending}, next):
	case m.now < leaveAt && m.cfg.IsMember(next) && slices.ContainsFunc(m.others, m.isFinishing):
		m.out.Wake = min(m.out.Wake, leaveAt)
	default:
		successor = d
	}
	m.reportRemoval(d)
	return successor
}

// isFinishing reports whether a connected peer may still need the last ordinal's messages, or the votes. The quorum
// of isSpared can include faulty replicas, and the next epoch would then wait for that peer's state transfer.
func (m *Member) isFinishing(p Peer) bool {
	if m.arrived[p] || !m.self.Linked.Has(group.ID(p.ID)) {
		return false
	}
	r := m.report(p)
	return r == nil || r.Doing != string(Rekeying)
}

// isReplaced reports whether the replica can follow d without taking away state that others need. That is in doubt only
// if it has a checkpoint and d removes it: it may be the only correct source, until all new members have the state.
func (m *Member) isReplaced(d *reconfig.Document) bool {
	if m.self.Newest == 0 || slices.ContainsFunc(d.Change.Next.Replicas, m.isSelf) {
		return true
	}
	return m.isSpared(m.self.Ending.Heard(m.cfg.Cluster.Epoch), &d.Change.Next)
}

// reportRemoval says why the replica is still running if a change that has ended its epoch removes it.
func (m *Member) reportRemoval(d *reconfig.Document) {
	if slices.ContainsFunc(d.Change.Next.Replicas, m.isSelf) {
		return
	}
	if m.entered(&d.Change.Next) {
		m.out.RemovedBy = d
	}
	var missing []string
	for i, p := range PeersOf(&d.Change.Next) {
		if !m.arrived[p] {
			missing = append(missing, "r"+strconv.Itoa(i+1))
		}
	}
	m.out.Removed = "it was removed from the cluster, and stops when all remaining replicas have the state"
	if len(missing) > 0 {
		m.out.Removed += " (waiting for " + strings.Join(missing, ", ") + ")"
	}
}

// isSpared reports whether the peers can do without the replica in an epoch that has ended; see host.Ended. A peer that
// has once reported enough progress counts from then on.
func (m *Member) isSpared(e host.Ended, next *config.Cluster) bool {
	peers, enough, there := m.others, m.group.Quorum()-1, e.Releases
	if !m.cfg.IsMember(next) {
		peers, enough, there = PeersOf(next), len(next.Replicas), e.Replaces
		m.checkLaterEpoch(next, there)
	}
	count := 0
	for _, p := range peers {
		if !m.arrived[p] {
			r := m.report(p)
			m.arrived[p] = r != nil && there(standingOf(r)) || m.enteredNext(p, next, there)
		}
		if m.arrived[p] {
			count++
		}
	}
	return count >= enough
}

// enteredNext applies the condition of isSpared to a peer that has left first, and answers only under its new key or at
// its new address. That is rare, so the replica first waits for one LookAround. The condition must not be stricter
// here: after a restart, the peer loads no state until a quorum has entered the next epoch.
func (m *Member) enteredNext(p Peer, next *config.Cluster, there func(host.Standing) bool) bool {
	if m.now.Sub(m.overAt) < m.cfg.LookAround || !slices.Contains(m.others, p) {
		return false
	}
	was, _ := m.cfg.Cluster.Replica(p.ID)
	member := sameMember(next, was)
	if member == nil {
		return false
	}
	p.Key = string(member.PublicKey)
	return slices.ContainsFunc([]Peer{p, peerOf(member)}, func(at Peer) bool {
		r := m.report(at)
		return r != nil && there(standingOf(r))
	})
}

// sameMember returns the member of c that has the identity key of was, or nil.
func sameMember(c *config.Cluster, was config.Replica) *config.Replica {
	i := slices.IndexFunc(c.Replicas, func(r config.Replica) bool { return bytes.Equal(r.Permanent(), was.Permanent()) })
	if i < 0 {
		return nil
	}
	return &c.Replicas[i]
}

// checkLaterEpoch applies the condition of isSpared to the members of next that may never answer under that
// configuration, because a later change has removed them, moved them or rotated their keys.
func (m *Member) checkLaterEpoch(next *config.Cluster, there func(host.Standing) bool) {
	later := m.laterEpoch(next)
	if later == nil {
		return
	}
	for _, was := range next.Replicas {
		p, member := peerOf(&was), sameMember(later, was)
		if member == nil {
			m.arrived[p] = true
		} else if !m.arrived[p] {
			r := m.report(peerOf(member))
			m.arrived[p] = r != nil && there(standingOf(r))
		}
	}
}

// laterEpoch returns a configuration after next in which a correct member of next has the state, or nil. More than f
// members must report its digest, so any peer can supply the text.
func (m *Member) laterEpoch(next *config.Cluster) *config.Cluster {
	digest, ok := agree(m.observer, next, func(p Peer) (Digest, bool) {
		r := m.report(p)
		if r == nil {
			return Digest{}, false
		}
		return r.Config, r.Epoch > next.Epoch && r.Newest > 0
	})
	if !ok {
		return nil
	}
	if m.later != nil && Digest(m.later.Digest()) == digest {
		return m.later
	}
	for _, p := range PeersOf(next) {
		_, chain := m.chainOf(p)
		if chain != nil && Digest(chain.target.Digest()) == digest {
			m.later = chain.target
			return m.later
		}
	}
	return nil
}
