package membership

import (
	"bytes"
	"errors"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
)

// How a replica finds out that the others have left its epoch without it, and by which change.

// lookAround is Config.LookAround of real replicas.
const lookAround = 3 * time.Second

// witnessLooks is for how many looks a replica waits for witnesses before it sets Output.Unwitnessed.
const witnessLooks = 3

// loneliness is for how long a replica has lacked others.
type loneliness struct {
	lookAt clock.Instant // when it looks next
	ended  int           // looks since its epoch had its last ordinal
	lonely int           // looks in a row at which it was connected to too few others
	stuck  int           // looks in a row at which that was so, or it had proof that its epoch has ended

	settleAt clock.Instant // when it stops waiting for a fully confirmed chain; 0 before it has seen any chain

	unwitnessed      bool // since the last look, a peer has shown an operators' change that too few witnesses confirm
	unwitnessedLooks int  // looks in a row at which that was so
}

// look notes for how long the replica has lacked others.
func (m *Member) look() {
	m.lookAt = m.now.Add(m.cfg.LookAround)
	m.scheduleProbes()
	if m.lonely++; m.self.Connected >= m.group.Quorum() {
		m.lonely = 0
	}
	if m.stuck++; m.lonely == 0 && !m.overruled {
		m.stuck = 0
	}
	if m.self.Ending.Cut != 0 {
		m.ended++
	}
	if m.unwitnessedLooks++; !m.unwitnessed {
		m.unwitnessedLooks = 0
	}
	m.unwitnessed = false
}

// learn gets the change that the cluster has decided, if it is not here: this replica was away when the others voted.
// Without it the replica cannot make the last checkpoint, for which it may be needed.
func (m *Member) learn() {
	e := &m.self.Ending
	if e.Decided == 0 || m.cfg.Changes.Find(e.Change) != nil {
		return
	}
	if d := m.decidedCopy(e.Change); d != nil {
		_ = m.cfg.Changes.Keep(d) // the next step tries again
	}
}

// decidedCopy returns a peer's copy of a decided change, or nil. A Byzantine peer may have altered the signatures.
func (m *Member) decidedCopy(change [32]byte) *reconfig.Document {
	var copies []*Answer
	for _, p := range m.others {
		if a := m.find(p, change); a != nil {
			if m.follows(a) {
				return a.Changes[0]
			}
			copies = append(copies, a)
		}
	}
	if len(copies) < m.group.OneCorrect() {
		return nil
	}
	return m.bestCopy(copies) // a correct peer's copy fails too, so this replica knows other operators
}

// find is the answer of another replica that has a change; nil if it has not said so.
func (m *Member) find(p Peer, change [32]byte) *Answer {
	a := m.ask(Question{Topic: AskFind, To: p, Change: change})
	if a == nil || len(a.Changes) == 0 || a.digest != change {
		return nil
	}
	return a
}

// leftBehind is the change by which the others have gone on in another epoch without this replica; nil if they have
// not, or it is not known. A replica that can still go with them to the end of its epoch does: others may need it.
func (m *Member) leftBehind() *reconfig.Document {
	s := &m.self
	apart := s.Forgetful || s.Memory != nil && !s.looksIntact() || s.Stateless // it takes no part, so nobody needs it
	stranded := apart || s.Ending.Stranded(m.ended)
	if !stranded && m.lonely == 0 && !m.superseded() {
		return nil
	}
	d := m.epochEnd(stranded)
	if d == nil && (m.lonely > 1 || s.Ending.Stranded(m.ended)) {
		d = m.trace()
	}
	return d
}

// epochEnd is the change that has ended the epoch, as f+1 others say.
// stranded: those count, too, that are still there, because this replica cannot go with them to the end.
func (m *Member) epochEnd(stranded bool) *reconfig.Document {
	shown := map[[32]byte][]*Answer{}
	says := func(p Peer) ([32]byte, bool) {
		a := m.ask(Question{Topic: AskNext, To: p, Epoch: m.cfg.Cluster.Epoch})
		if a.first(m.cfg.Cluster.Epoch+1) != nil {
			shown[a.digest] = append(shown[a.digest], a)
			return a.digest, true
		}
		if !stranded {
			return [32]byte{}, false
		}
		r := m.report(p)
		if r == nil || r.Epoch != m.cfg.Cluster.Epoch || r.Over == (Digest{}) {
			return [32]byte{}, false
		}
		if a := m.find(p, r.Over); a != nil {
			shown[r.Over] = append(shown[r.Over], a)
		}
		return r.Over, true
	}
	change, ok := agree(m, &m.cfg.Cluster, says)
	if !ok {
		return nil
	}
	for _, a := range shown[change] { // a Byzantine peer may have removed signatures, which the digest does not cover
		if !m.believes(a) || !m.mayRollBack(a.Changes[0]) {
			continue
		}
		if m.follows(a) {
			return a.Changes[0]
		}
		clear(shown) // without operators, it can only compare the copies of all peers
		for _, p := range m.others {
			says(p)
		}
		return m.bestCopy(slices.DeleteFunc(shown[change], func(a *Answer) bool { return !m.mayRollBack(a.Changes[0]) }))
	}
	return nil
}

// believes reports whether a change that f+1 others show has ended the epoch. Their word alone does not prove it: the
// keys of an epoch that is over may have come into one hand since, one after the other. So the change has to be what
// the cluster, or its operators, could decide.
func (m *Member) believes(a *Answer) bool {
	c := &a.Changes[0].Change
	if _, err := m.cfg.Operators(); errors.Is(err, fs.ErrNotExist) && c.Renewal == nil && c.Reset == nil {
		return true // this replica cannot know who may sign it
	}
	return m.follows(a) && (c.Survivors == nil || m.witnessed(a.Changes[0]))
}

// follows reports whether the changes of an answer can follow the epoch. Each answer is judged by itself: others may
// show the same change with other signatures.
func (m *Member) follows(a *Answer) bool {
	if !a.judged {
		a.judged, a.next = true, m.leadsTo(a.Changes)
	}
	return a.next != nil
}

// trace is the change with which the running epoch has begun, if the others have other keys by now than this replica
// knows, which was away for long; nil if none can be proven. The changes before that one are kept.
//
// Anybody may tell them: each is signed by those whom the one before names. Whether the cluster has decided them nobody
// can tell from that. So witnesses have to confirm that the last one has begun their epoch. The earlier ones
// need confirmation too, but too few members may have them or their rosters. So the replica takes a chain with
// unconfirmed changes if no peer shows a better one.
func (m *Member) trace() *reconfig.Document {
	var best tracedChain
	gaps := 0
	for _, p := range m.others {
		p.Key = ""
		a := m.ask(Question{Topic: AskChain, To: p, Epoch: m.cfg.Cluster.Epoch})
		if a != nil && (a.gap || len(a.Changes) > 0 && a.first(m.cfg.Cluster.Epoch+1) == nil) {
			a.gap = true
			gaps++
		}
		if a == nil || len(a.Changes) == 0 {
			continue
		}
		if !m.follows(a) {
			a.Changes = nil // they may be large, and are of no use
			continue
		}
		if !m.established(p, a) {
			m.unwitnessed = m.unwitnessed || slices.ContainsFunc(a.Changes, (*reconfig.Document).ByOperators)
			continue
		}
		if !m.mayRollBack(a.Changes...) {
			m.unwitnessed = m.unwitnessed || !m.self.Replaying
			continue
		}
		t := m.confirm(p, a)
		if t.unconfirmed == 0 {
			return m.store(t)
		}
		if best.changes == nil || t.unconfirmed < best.unconfirmed {
			best = t
		}
	}
	if best.changes == nil {
		if d := m.skip(); d != nil {
			return d
		}
		m.out.Unwitnessed = m.unwitnessed && m.unwitnessedLooks >= witnessLooks
		m.out.Outdated = gaps > m.group.F() && m.stuck > witnessLooks
		return nil
	}
	if m.settleAt == 0 { // a faulty peer can always cause another question, by showing another chain
		m.settleAt = m.now.Add(AnswerTime)
	}
	if m.now < m.settleAt && (m.awaits(AskChain) || m.awaits(AskLedger)) {
		return nil
	}
	return m.store(best)
}

// tracedChain is a valid chain whose last change is confirmed.
type tracedChain struct {
	changes     []*reconfig.Document
	confirmed   []bool // by change
	unconfirmed int    // how many are not
}

// confirm compares a chain with the rosters and chains of the replicas of the epoch that it leads to.
func (m *Member) confirm(source Peer, a *Answer) tracedChain {
	t := tracedChain{changes: a.Changes}
	t.confirmed = reconfig.Confirmed(a.Changes, func(i int) bool {
		if m.inLineage(source, a, i) {
			return true
		}
		shows := func(p Peer) bool {
			shown := m.ask(Question{Topic: AskChain, To: p, Epoch: m.cfg.Cluster.Epoch})
			return shown != nil && shown.digests[a.digestOf(i)]
		}
		if m.attested(a.next, shows) {
			return true
		}
		t.unconfirmed++
		return false
	})
	return t
}

// store keeps the changes before the last one, and returns the last one; nil if they cannot be stored.
func (m *Member) store(t tracedChain) *reconfig.Document {
	last := len(t.changes) - 1
	from := min(last, len(m.cfg.Changes.After(m.cfg.Cluster.Epoch))) // stored in an earlier turn
	for i := from; i < last; i++ {
		if !t.confirmed[i] {
			continue
		}
		m.cfg.Changes.Bridge(t.changes[from:i])
		if m.cfg.Changes.Begin(t.changes[i]) != nil {
			return nil
		}
		from = i + 1
	}
	m.cfg.Changes.Bridge(t.changes[from:last])
	return t.changes[last]
}

// leadsTo is the configuration to which changes lead from the epoch; nil if they do not follow it.
func (m *Member) leadsTo(chain []*reconfig.Document) *config.Cluster {
	operators, err := m.cfg.Operators()
	var next config.Cluster
	if err != nil {
		next, err = reconfig.FollowUnsigned(m.cfg.Cluster, chain)
	} else {
		next, _, err = reconfig.Follow(m.cfg.Cluster, operators, chain)
	}
	if err != nil {
		return nil
	}
	return &next
}

// isReplaced reports whether the members of the next epoch have the cluster's state, if this replica has it and was
// removed: it may be the only correct one from which they can have it. One that was renewed has a successor, for which
// the others care.
func (m *Member) isReplaced(d *reconfig.Document) bool {
	self, _ := m.cfg.Cluster.Replica(m.cfg.Self)
	stays := func(r config.Replica) bool { return bytes.Equal(r.Permanent(), self.Permanent()) }
	if m.self.Newest == 0 || slices.ContainsFunc(d.Change.Next.Replicas, stays) {
		return true
	}
	return m.isSpared(m.self.Ending.Heard(m.cfg.Cluster.Epoch), &d.Change.Next)
}

// leaves ends the replica's part in an epoch that is over, as soon as the others can do without it there.
func (m *Member) leaves() {
	m.out.State = Leaving
	m.out.Why = "its epoch has ended, and it is waiting until its peers no longer need it in that epoch"
	var d *reconfig.Document
	if m.cfg.Changes != nil {
		d = m.cfg.Changes.Find(m.self.Ending.Change)
	}
	if d == nil {
		m.out.Why = "its epoch has ended, and no peer has sent it the reconfiguration that begins the next one"
		return
	}
	// Self.Grace falls to its minimum in a new view, until that view has measured the round-trip time.
	m.overAt, m.grace = min(m.overAt, m.now), max(m.grace, m.self.Grace)
	leaveAt := m.overAt.Add(m.grace)
	switch next := &d.Change.Next; {
	case !m.isSpared(host.Ended{Epoch: m.cfg.Cluster.Epoch, Ending: m.self.Ending}, next):
	case m.now < leaveAt && m.cfg.IsMember(next) && slices.ContainsFunc(m.others, m.isFinishing):
		m.out.Wake = min(m.out.Wake, leaveAt)
	default:
		m.out.Follow = d
	}
	m.reportRemoval(d)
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

// reportRemoval says why the replica is still running if a change that has ended its epoch removes it. d may be nil.
func (m *Member) reportRemoval(d *reconfig.Document) {
	self, _ := m.cfg.Cluster.Replica(m.cfg.Self)
	if d == nil || slices.ContainsFunc(d.Change.Next.Replicas, func(r config.Replica) bool {
		return bytes.Equal(r.Permanent(), self.Permanent())
	}) {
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

// enteredWithNewKey reports whether a peer has the state in the next epoch under another key. If that peer helped to
// end the epoch and left first, it no longer answers under its old key. That is rare, so the replica first waits for
// one LookAround.
func (m *Member) enteredWithNewKey(p Peer, e host.Ended, next *config.Cluster) bool {
	if m.now.Sub(m.overAt) < m.cfg.LookAround || !slices.Contains(m.others, p) {
		return false
	}
	was, _ := m.cfg.Cluster.Replica(p.ID)
	for _, member := range next.Replicas {
		if bytes.Equal(member.Permanent(), was.Permanent()) {
			p.Key = string(member.PublicKey)
			r := m.report(p)
			return r != nil && e.Replaces(standingOf(r))
		}
	}
	return false
}

// isSpared reports whether the others can do without the replica in an epoch that has ended: see host.Ended. What one
// has said that could stays true.
func (m *Member) isSpared(e host.Ended, next *config.Cluster) bool {
	peers, enough, there := m.others, m.group.Quorum()-1, e.Releases
	if !m.cfg.IsMember(next) {
		peers, enough, there = PeersOf(next), len(next.Replicas), e.Replaces
	}
	count := 0
	for _, p := range peers {
		if !m.arrived[p] {
			r := m.report(p)
			m.arrived[p] = r != nil && there(standingOf(r)) || m.enteredWithNewKey(p, e, next)
		}
		if m.arrived[p] {
			count++
		}
	}
	return count >= enough
}
