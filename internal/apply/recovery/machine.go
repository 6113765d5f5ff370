package recovery

import (
	"math"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/transfer"
)

// State is what a replica knows about the state of its application. The package comment describes the values.
type State uint8

// The states.
const (
	Current State = iota
	Disputed
	Outvoted
	Lagging
	Missing
	Condemned
	Replacing
	Overruled
	Faulty
)

// String returns the state's name.
func (s State) String() string {
	return [...]string{"current", "disputed", "outvoted", "lagging", "missing", "condemned", "replacing", "overruled",
		"faulty"}[s]
}

// Awaits reports whether the application needs a checkpoint.
func (s State) Awaits() bool { return s == Lagging || s.Unusable() }

// Unusable reports whether any checkpoint is better than the application's state.
func (s State) Unusable() bool { return s == Missing || s == Condemned }

// Stops reports whether the replica must stop.
func (s State) Stops() bool { return s == Overruled || s == Faulty }

// Kind says what has happened.
type Kind uint8

// The kinds of events. Ordinal and Digest are those of Event.
const (
	// Started: the process begins. Its log continues from Ordinal, and its newest checkpoint is at Event.Newest.
	// Digest is that of its stored checkpoint at Machine.OverruledAt.
	Started Kind = iota
	// Entered: an epoch begins after Ordinal, which is 0 if it is not known.
	Entered
	// Stable: the checkpoint can be fetched from peers. It has a quorum's votes, or begins the epoch.
	Stable
	// Fetched: the checkpoint of Ordinal has come from peers.
	Fetched
	// Dissent: more than f votes differ from the replica's own, which is Digest; zero if a replay has computed it.
	Dissent
	// Confirmed: a quorum has voted for the checkpoint of Ordinal that this process has written.
	Confirmed
	// Quorum: a quorum has voted for Event.Others instead of Digest.
	Quorum
	// RolledBack: the checkpoints after Ordinal are removed, because a forced reconfiguration has discarded them.
	RolledBack
	// Forced: operators have named the checkpoint of Ordinal, or an earlier one in an epoch that the replica has missed.
	// Digest is the replica's own, if that differs.
	Forced
	// TooSlow: the records that the application needs next are no longer held.
	TooSlow
	// Lost: the application has no state that continues the stream.
	Lost
	// Discarded: the application has given up its stored state, and starts empty.
	Discarded
	// Installing: the application gets the checkpoint of Ordinal next.
	Installing
	// Installed: the application has the state of the checkpoint of Ordinal.
	Installed
)

// Event is an input of a Machine.
type Event struct {
	Kind    Kind
	Ordinal uint64
	Digest  wire.Digest

	Newest   uint64      // of Started
	Outvoted bool        // of Dissent: f+1 peers agree with each other
	Others   wire.Digest // of Quorum
}

// dispute is an open disagreement with more than f peers. The zero value is none.
type dispute struct {
	ordinal  uint64 // of the newest disputed checkpoint
	outvoted bool
}

// verdict is the last checkpoint at which the replica was overruled. The zero value is none.
type verdict struct {
	ordinal     uint64
	own, others wire.Digest
	quorum      bool // has voted for others; before version 1.8.0, f+1 votes were enough
}

// Machine is the state machine. The zero value belongs to a replica that has never been in doubt.
type Machine struct {
	state State

	// These are durable.
	dispute  dispute
	verdict  verdict
	wrong    uint64          // checkpoints that the replica wrote up to this ordinal are never restored
	onTrial  bool            // it was overruled, and no quorum has confirmed a checkpoint of its own since
	evidence transfer.Target // its first own checkpoint of the open incident

	began      uint64          // the epoch's first ordinal follows this one
	stable     transfer.Target // the newest of the epoch
	borrowed   uint64          // the newest checkpoint that this process has fetched or installed
	installing uint64          // the last checkpoint that the application was to install
	void       uint64          // results up to this ordinal may come from a disputed state that was replaced
}

// Step applies an event. It is the only function that changes a machine.
func (m *Machine) Step(e Event) {
	if m.state.Stops() && e.Kind != Started {
		return
	}
	at := transfer.Target{Ordinal: e.Ordinal, Digest: e.Digest}
	switch s := m.state; e.Kind {
	case Started:
		m.start(e)
	case Entered:
		m.began, m.stable = e.Ordinal, transfer.Target{}
	case Stable:
		m.learn(at)
	case Fetched:
		m.borrowed = max(m.borrowed, e.Ordinal)
	case Dissent:
		if !m.Wrong(e.Ordinal) {
			m.dispute = dispute{max(m.dispute.ordinal, e.Ordinal), m.dispute.outvoted || e.Outvoted}
			m.keep(at)
		}
	case Confirmed:
		if e.Ordinal > m.borrowed && e.Ordinal >= m.dispute.ordinal && s <= Lagging {
			m.dispute, m.onTrial, m.evidence = dispute{}, false, transfer.Target{}
		}
	case Quorum:
		m.overrule(at, e.Others)
	case RolledBack:
		m.rollBack(e.Ordinal)
	case Forced:
		if m.keep(at); m.dispute.ordinal != 0 || e.Digest != (wire.Digest{}) {
			m.void = e.Ordinal
		}
		m.state, m.dispute = Condemned, dispute{}
	case TooSlow, Lost:
		if s == Replacing {
			m.state = Condemned
		} else if s < Missing && e.Kind == Lost {
			m.state = Missing
		} else if s < Lagging {
			m.state = Lagging
		}
	case Discarded:
		m.state = Current
	case Installing:
		if m.borrowed, m.installing = max(m.borrowed, e.Ordinal), e.Ordinal; s == Condemned {
			m.state = Replacing
		} else if s.Awaits() {
			m.state = Current
		}
	case Installed:
		if s == Replacing && e.Ordinal == m.installing {
			m.state = Current
		}
	}
	if m.state <= Outvoted {
		m.state = m.dispute.state()
	}
}

func (d dispute) state() State {
	switch {
	case d.outvoted:
		return Outvoted
	case d.ordinal != 0:
		return Disputed
	}
	return Current
}

func (m *Machine) start(e Event) {
	if m.verdict.ordinal != 0 && e.Digest == m.verdict.others {
		m.verdict.quorum = true // an earlier release has replaced the replica's own checkpoint, so only this one is left
	}
	if m.state.Stops() {
		m.state, m.wrong, m.onTrial = Condemned, max(e.Newest, m.verdict.ordinal, 1), true
	}
	if m.Wrong(e.Ordinal) {
		m.state = Condemned
	}
}

// learn records a stable checkpoint. It corrects a verdict of an earlier release, which may lack a quorum.
func (m *Machine) learn(stable transfer.Target) {
	if stable.Ordinal > m.stable.Ordinal {
		m.stable = stable
	}
	if stable.Ordinal != 0 && stable.Ordinal == m.verdict.ordinal {
		m.verdict.others, m.verdict.quorum = stable.Digest, true
	}
}

func (m *Machine) keep(own transfer.Target) {
	if m.evidence.Ordinal == 0 && own.Digest != (wire.Digest{}) {
		m.evidence = own
	}
}

func (m *Machine) overrule(own transfer.Target, others wire.Digest) {
	if m.Wrong(own.Ordinal) { // that state has been replaced since
		return
	}
	if m.state = Overruled; m.onTrial {
		m.state = Faulty
	}
	m.keep(own)
	m.verdict, m.wrong, m.dispute = verdict{own.Ordinal, own.Digest, others, true}, math.MaxUint64, dispute{}
}

// rollBack forgets what is known about later ordinals, which may be executed again with other updates.
func (m *Machine) rollBack(kept uint64) {
	m.wrong, m.borrowed = min(m.wrong, kept), min(m.borrowed, kept)
	m.dispute.ordinal = min(m.dispute.ordinal, max(kept, 1))
	if m.verdict.ordinal >= kept {
		m.verdict = verdict{}
	}
}

// State returns the current state.
func (m *Machine) State() State { return m.state }

// Wrong reports whether a checkpoint that this replica has written must be neither restored nor offered to others.
func (m *Machine) Wrong(ordinal uint64) bool { return m.wrong > 0 && ordinal <= m.wrong }

// Dispute returns the ordinal of the newest disputed checkpoint, or 0 if there is no open dispute.
func (m *Machine) Dispute() uint64 { return m.dispute.ordinal }

// Withholds reports whether the replica must not show the application's state to any client.
func (m *Machine) Withholds() bool { return m.dispute.outvoted || m.state.Stops() }

// WithheldThrough returns the last ordinal whose results the replica must not give out, or 0.
func (m *Machine) WithheldThrough() uint64 {
	if m.Withholds() {
		return math.MaxUint64
	}
	return m.void
}

// Evidence returns the replica's own checkpoint of which it keeps a copy; zero if there is none.
func (m *Machine) Evidence() transfer.Target { return m.evidence }

// OverruledAt returns the ordinal at which the replica was last overruled, or 0.
func (m *Machine) OverruledAt() uint64 { return m.verdict.ordinal }

// Verdict reports whether the replica was last overruled at an ordinal, and returns the quorum's checkpoint there. That
// is zero if only f+1 votes are known.
func (m *Machine) Verdict(ordinal uint64) (t transfer.Target, overruled bool) {
	if overruled = ordinal != 0 && ordinal == m.verdict.ordinal; overruled && m.verdict.quorum {
		t = transfer.Target{Ordinal: ordinal, Digest: m.verdict.others}
	}
	return t, overruled
}

// Awaited returns the checkpoint that an application without a usable state should get. Its ordinal is 0 for the start
// of the stream. ok is false if none of this epoch is known yet.
func (m *Machine) Awaited() (t transfer.Target, ok bool) {
	if t = m.stable; m.verdict.ordinal > t.Ordinal { // the replica may have stopped before it logged the quorum's votes
		t, _ = m.Verdict(m.verdict.ordinal)
		return t, t.Ordinal >= max(m.began, 1)
	}
	return t, t.Ordinal >= m.began
}
