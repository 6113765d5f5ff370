package membership

import (
	"strings"
	"time"

	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/group"
)

// StaleCheckTime is how long a BoundedCheck waits for answers.
const StaleCheckTime = 3 * time.Second

// firstStartTime is how long a blank replica that may be new delays its key rotation. An operator confirms a first
// start at one replica after another, and a quorum runs before the last ones are reached.
const firstStartTime = 10 * time.Second

// BlankRemedy is what an operator can do for a replica that has no write-ahead log and is not marked as new.
const BlankRemedy = "If it has lost its data, it needs a quorum of peers that have theirs; without one, see " +
	`"Recover from quorum loss" in docs/operate/recover-cluster.md. Only if it has never run, confirm that with ` +
	"prime first-start (in Go, call config.MarkNew once before the first Open)"

// checkingDirectory is the status of a replica during a BoundedCheck.
const checkingDirectory = "it is asking its peers whether its data directory is up to date"

// checkStaleDirectory applies the rule Heard alone, for a directory that appears intact. It ends as soon as the missing
// answers cannot change the verdict. f Byzantine peers can delay the start until the deadline, but never force a new
// key. A directory is stale if it was restored from an old copy.
func (m *Member) checkStaleDirectory() {
	if m.deadline == 0 {
		m.deadline = m.now.Add(StaleCheckTime)
	}
	own, heard, missing := m.self.Memory, 0, 0
	for _, p := range m.others {
		r := m.report(p)
		if r == nil {
			missing++
			continue
		}
		switch w := WitnessOf(r, group.ID(p.ID)); {
		case r.Config != m.digest: // it is in another epoch, or another change has begun this one
		case len(w.Heard) != m.group.N(): // it is still replaying its log
			missing++
		case w.Heard[own.Self.Index()] > own.Said:
			heard, m.out.By = heard+1, w.Replica
		}
	}
	m.out.State, m.out.Why = Confirming, checkingDirectory
	if heard >= m.group.OneCorrect() {
		m.out.Memory = host.Forgotten
		return
	}
	until, hold := m.tracker.holdStart(m.deadline.Add(-StaleCheckTime))
	switch {
	case hold:
		m.out.Why, m.out.Wake = m.tracker.phase.startStatus(), min(m.out.Wake, until)
	case heard+missing < m.group.OneCorrect() && !m.superseded():
		m.out.Memory = host.Complete
	case m.now >= m.deadline:
		m.out.Memory = host.Assumed
	default:
		m.out.Wake = m.deadline
	}
}

// superseded reports, during a bounded check, whether f+1 peers have left an epoch of whose end the replica knows
// nothing. They no longer know what it signed there, so it follows them without signing again.
func (o *observer) superseded() bool {
	if !o.self.looksIntact() || o.self.Ending.Decided != 0 {
		return false
	}
	return o.attested(&o.cfg.Cluster, func(p Peer) bool {
		r := o.report(p)
		return r != nil && r.Epoch > o.cfg.Cluster.Epoch
	})
}

// confirmsMemory asks the others whether they have heard more of the replica, or of the epoch, than it remembers. It
// asks until it knows: whoever does not answer may have heard more.
func (m *Member) confirmsMemory() {
	m.out.State = Confirming
	var reports []host.Witness
	var silent, later []string
	for _, p := range m.others {
		r := m.report(p)
		if r != nil && r.Epoch > 1 && m.cfg.Cluster.Epoch == 1 {
			later = append(later, group.ID(p.ID).String())
		}
		if !m.inEpoch(r) {
			silent = append(silent, group.ID(p.ID).String())
			continue
		}
		reports = append(reports, WitnessOf(r, group.ID(p.ID)))
	}
	m.out.Memory, m.out.By = m.self.Memory.Judge(reports)
	m.out.Why = "it is asking its peers whether it has run before; "
	switch {
	case len(later) > m.cfg.Cluster.F:
		m.out.Why += strings.Join(later, ", ") + " are in a later epoch; if they were restored from a backup, stop this " +
			"replica and run prime restore for it, too"
	case len(silent) > 0:
		m.out.Why += "no answer from " + strings.Join(silent, ", ")
	default:
		m.out.Why += "their answers are not conclusive yet"
	}
	if m.self.Memory.Blank {
		m.awaitFirstStart()
	}
}

// awaitFirstStart completes the check of a blank replica, which an operator may still declare to be new.
func (m *Member) awaitFirstStart() {
	m.out.Why += ". " + BlankRemedy
	witness := m.witnessOfEarlierRun()
	switch {
	case m.out.Memory == host.Undecided:
		m.out.By = witness
	case witness == 0 && m.cfg.Cluster.Epoch == 1:
		if m.deadline == 0 {
			m.deadline = m.now.Add(firstStartTime)
		}
		if m.now < m.deadline {
			m.out.Memory, m.out.By, m.out.Wake = host.Undecided, 0, min(m.out.Wake, m.deadline)
		}
	}
}

// witnessOfEarlierRun returns a peer that has heard of the replica or is in a later epoch; 0 if there is none.
func (m *Member) witnessOfEarlierRun() group.ID {
	for _, p := range m.others {
		r := m.report(p)
		if r == nil {
			continue
		}
		heard := WitnessOf(r, group.ID(p.ID)).Heard
		if r.Epoch > m.cfg.Cluster.Epoch || m.inEpoch(r) && len(heard) == m.group.N() && heard[m.cfg.Self-1] > 0 {
			return group.ID(p.ID)
		}
	}
	return 0
}

// joins finds the checkpoint with which a replica begins that lacks the state of its epoch: the newest that f+1 others
// have, or the one with which survivors have begun.
func (m *Member) joins() {
	m.out.State = Joining
	m.out.Why = "it is fetching the cluster's state from its peers"
	c := &m.cfg.Cluster
	newest, ok := agree(m.observer, &m.cfg.Cluster, func(p Peer) (t Target, ok bool) {
		r := m.report(p)
		if !m.inEpoch(r) {
			return t, false
		}
		if t = (Target{r.Newest, r.Digest}); m.cfg.Whole {
			t = Target{r.Began, r.BeganDigest}
		}
		return t, t.Ordinal > 0
	})
	if c.Survivors == [32]byte{} {
		if !ok && !m.cfg.Whole {
			newest, _ = m.formerState()
		}
		m.out.Fetch = newest
		return
	}
	d := m.fetchOriginToJoin()
	switch {
	case d == nil: // the checkpoint with which they have begun could not be read
	case ok:
		m.out.Fetch = newest
	default:
		m.out.Fetch = Target{d.Change.Survivors.Ordinal, d.Change.Survivors.Digest}
	}
}

// formerState is the checkpoint with which the epoch began, as f+1 members of the one before say. It is for a member of
// that which has missed its end. Of the running epoch's members too few may have the state: some of those that do have
// been removed, and wait.
func (m *Member) formerState() (Target, bool) {
	former := m.cfg.Former
	if former == nil || former.Epoch+1 != m.cfg.Cluster.Epoch {
		return Target{}, false
	}
	before, running := Digest(former.Digest()), Digest(m.cfg.Cluster.Digest())
	return agree(m.observer, former, func(p Peer) (t Target, ok bool) {
		r := m.report(p)
		if r == nil {
			return t, false
		}
		begun := r.Config == running && r.Newest > 0
		ended := r.Config == before && r.Ending > 0 && r.Newest >= r.Ending // no later checkpoint is made there
		return Target{r.Newest, r.Digest}, begun || ended
	})
}
