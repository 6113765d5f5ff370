package host

import (
	"github.com/primebft/prime/internal/conf/peerinfo"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/group"
)

// A replica whose folder cannot show that it remembers everything asks the others before it signs anything: it may have
// forgotten votes of this epoch, and would contradict them.

// Position is the progress of a replica in an epoch. Replicas exchange it in their reports.
type Position = peerinfo.Position

// PositionOf is the position of a core, as far as its status has it: see WithVotes.
func PositionOf(s *core.Status) Position {
	p := Position{View: s.View, Installed: s.Installed, Proposed: max(s.Proposed, s.Executed),
		Ordered: max(s.Ordered, s.Executed)}
	p.Prepared, p.Accepted, p.Certified = p.Ordered, p.Proposed, p.Ordered
	for i := range s.Lanes {
		p.Held = append(p.Held, s.Lanes[i].Held)
	}
	return p
}

// WithVotes adds how far the core has voted, which its status does not have.
func WithVotes(p Position, v core.Votes) Position {
	p.Change, p.Prepared = v.Change, max(v.Prepared, p.Ordered)
	p.Accepted, p.Certified = max(v.Accepted, p.Ordered), max(v.Certified, p.Ordered)
	return p
}

// Position is how far the replica has come, whose core has a status.
func (h *Host) Position(s *core.Status) Position {
	p := PositionOf(s)
	if c, ok := h.core.(interface{ Votes() core.Votes }); ok { // clusters with the rules of release 1 ask nobody
		return WithVotes(p, c.Votes())
	}
	return p
}

// beyond reports whether a position is ahead of what a replica remembers in anything.
func beyond(p, own *Position) bool {
	for i, held := range p.Held {
		if held > 0 && (i >= len(own.Held) || held > own.Held[i]) {
			return true
		}
	}
	return p.View > own.View || p.Proposed > own.Proposed || p.Ordered > own.Ordered ||
		p.View == own.View && mayHaveVoted(p, own)
}

// mayHaveVoted reports whether a replica may have voted, in the view that both are in, for something that it does not
// remember. Whoever was in a quorum with it has voted for the same, and need not have seen the quorum. Votes come in
// any order: so the highest ordinal of others counts, and of the replica itself the last one before a gap.
func mayHaveVoted(p, own *Position) bool {
	if !p.Installed || !own.Installed {
		return p.Installed || !own.Installed && p.Change > own.Change
	}
	return p.Proposed > own.Accepted || p.Prepared > own.Certified
}

// Witness is what another replica says of the epoch.
type Witness struct {
	Replica group.ID
	Heard   []uint64 // how much it has heard of each replica; see core.Status.Heard
	// Doubts says that it asks itself whether it has forgotten something, or did so and has executed nothing since.
	Doubts bool
	At     *Position // nil: its program does not say
	// Then is Heard when it knew that it had forgotten nothing itself; nil: it has never doubted that.
	Then []uint64
}

// Certainty is where a replica was when it went on that had doubted whether it had forgotten something.
type Certainty struct {
	Sure           bool // others have shown that it has not; otherwise nobody could have given it a new key
	View, Executed uint64
	Heard          []uint64
}

// Testify is what a replica says whose core has a status and a position. asks: it asks itself. since is nil if it never
// did, or does not know yet.
func Testify(self group.ID, s *core.Status, at Position, asks bool, since *Certainty) Witness {
	w := Witness{Replica: self, Heard: s.Heard, At: &at, Doubts: asks}
	if since != nil && !since.Sure && !asks {
		w.Then, w.Doubts = since.Heard, since.View == s.View && since.Executed == s.Executed
	}
	return w
}

// doubted reports whether the witness has heard nothing more of another replica since it doubted itself: both may have
// been moved while they were stopped.
func (w *Witness) doubted(of group.ID) bool {
	i := of.Index()
	return !w.Doubts && i < len(w.Then) && w.Then[i] == w.Heard[i]
}

// Memory is what a replica remembers that may have forgotten something.
type Memory struct {
	Self  group.ID
	Group group.Group
	Said  uint64 // how much it remembers to have said, counted as Witness.Heard
	At    Position
	// New says that its folder has been made for a first start, and that there has been none. Otherwise it may have been
	// put back from a copy of the keys.
	New bool
	// Blank says that the directory has no write-ahead log and is not marked as new. Its key must not sign again.
	Blank bool
	// Intact says that the directory shows no sign of a loss. Package membership then applies only the rule Heard.
	Intact bool
}

// Verdict is what witnesses show.
type Verdict int

// The verdicts.
const (
	Undecided Verdict = iota // more witnesses are needed
	Complete                 // the replica remembers everything that counts
	Forgotten                // it has said more than it remembers, or nobody can tell
	Assumed                  // it may have forgotten something, but too few others are certain to give it a new key
)

// Judge says what witnesses show, each of whom is heard once. by is one who shows that the replica has forgotten
// something.
//
// Whatever the replica has forgotten counted only in a quorum. Enough others to share a correct replica with that,
// which has itself come as far, are asked whether they have. So it is no matter whose messages came to whom. A replica
// that lags behind more than f of them without having forgotten anything gets a new key, too: nobody can tell the two
// apart. Only a quorum of others that are certain of themselves could give it one. Where f+k others doubt themselves
// there is none, as after half of the machines have been moved. Then only what more than f others have heard of the
// replica counts, or all who doubt would wait for new keys for ever. Liars bring that about only together with replicas
// that have forgotten nothing: f of them, and k-1 that have, are one too few.
//
// What one witness says counts only together with others, also that it has heard more of the replica: f liars could
// otherwise have all replicas of a new cluster wait for new keys, which nobody is left to certify.
//
// A replica that has never run is behind everybody, and only what others have heard of it counts. A cluster begins
// although f+k replicas are missing, as long as nobody has heard a quorum. Without somebody's word that it is new, a
// replica that remembers nothing begins only if all others are there, and at most f of them know better: more than f+k
// replicas may have lost their disks.
//
// A blank replica never begins. Peers that have lost their disks too cannot be told from those of a new cluster.
func (m Memory) Judge(all []Witness) (v Verdict, by group.ID) {
	t := m.tally(all)
	f, q := m.Group.F(), m.Group.Quorum()
	renewable := t.count-t.doubtful >= q
	switch {
	case t.heard > f || renewable && (t.ahead > f || m.copied() || m.Blank):
		return Forgotten, t.by
	case m.Blank:
		return Undecided, 0
	case m.copied() && m.Group.N()-1-t.doubtful >= q:
		return Undecided, 0 // who has not answered yet may be needed to give it a new key: liars must not come first
	case m.Said == 0 && !m.New && t.count < m.Group.N()-1:
		return Undecided, 0
	case t.count-t.ahead >= m.enough(t.doubtful) || m.New && t.count-t.ahead >= q-1 && !t.begun:
		// All replicas of a new cluster ask at once. They can certify a key as soon as they run, so a copy must not take
		// them for moved ones and keep its key.
		if !m.New && m.Group.N()-1-t.doubtful < q {
			return Assumed, 0
		}
		return Complete, 0
	}
	return Undecided, 0
}

// copied reports whether a new key is better than anybody's word. A vote that the replica has forgotten may count
// later: the leader may have shown its proposal to nobody else, and have kept the vote. So nobody needs to have come
// further. With k = 0 such a replica is one of the f.
func (m Memory) copied() bool { return m.Group.K() > 0 && !m.New }

// tally is what witnesses say together.
type tally struct {
	count    int
	heard    int      // who have heard more of the replica than it remembers
	ahead    int      // they, and who have come further than it remembers
	doubtful int      // who may have forgotten something themselves
	begun    bool     // somebody has heard a quorum
	by       group.ID // a witness: one of those ahead if there are any, who has heard more of it if anybody has
}

// tally counts witnesses. Those who were moved before, and have heard nothing of the replica since, are doubtful if at
// most f of all others can be certain of themselves, whoever has answered: then the whole cluster was moved. A vote can
// have counted although nothing was heard with it, so f liars and replicas that were moved long ago must not hide who
// is ahead. With k = 0 a replica that has forgotten something is one of the f, and can do no harm.
func (m Memory) tally(all []Witness) (t tally) {
	moved, others := 0, m.Group.N()-1
	for i := range all {
		w := &all[i]
		if len(w.Heard) != m.Group.N() {
			continue
		}
		if t.count++; t.count == 1 {
			t.by = w.Replica
		}
		t.begun = t.begun || m.hasQuorum(w)
		if w.Doubts {
			t.doubtful++
		} else if !m.New && w.doubted(m.Self) {
			moved++
		}
		if w.Heard[m.Self.Index()] > m.Said {
			t.heard, t.ahead, t.by = t.heard+1, t.ahead+1, w.Replica
		} else if !m.New && m.IsBehind(w) {
			if t.ahead++; t.heard == 0 {
				t.by = w.Replica
			}
		}
	}
	if m.Group.K() == 0 || others-t.doubtful-moved <= m.Group.F() {
		t.doubtful += moved
	}
	if others-t.doubtful < m.Group.Quorum() {
		t.ahead = 0 // nobody could give the replica a new key
	}
	return t
}

// enough is how many witnesses who are not ahead share a correct replica that remembers with every quorum in which this
// one has been. It has forgotten something itself, so at most k-1 others have, too, besides f liars; with k = 0 it is
// one of the f.
func (m Memory) enough(doubtful int) int {
	if m.Group.K() == 0 {
		return m.Group.Quorum() - 1
	}
	return m.Group.Quorum() + min(doubtful, m.Group.K()-1)
}

// IsBehind reports whether the replica remembers less of the epoch than a witness. One whose program does not say how
// far it has come counts if it has heard a quorum.
func (m Memory) IsBehind(w *Witness) bool {
	if w.At == nil {
		return m.hasQuorum(w)
	}
	return beyond(w.At, &m.At)
}

// hasQuorum reports whether a witness has heard so many others that they, and it, can order without this replica.
func (m Memory) hasQuorum(w *Witness) bool {
	count := 1
	for i, heard := range w.Heard {
		if id := group.FromIndex(i); heard > 0 && id != m.Self && id != w.Replica {
			count++
		}
	}
	return count >= m.Group.Quorum()
}
