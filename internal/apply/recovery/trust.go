package recovery

import (
	"math"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/transfer"
)

// Verdict says whether the application's state may be used. A dispute is independent of it.
type Verdict uint8

// The verdicts.
const (
	Sound     Verdict = iota
	Condemned         // the state must be replaced, at any position
	Overruled         // a quorum has another state; the replica stops, and its next start condemns the state
	Faulty            // overruled twice in a row; the replica does not start until an operator allows it
)

// Proof says why a checkpoint is believed.
type Proof uint8

// The proofs.
const (
	Attested Proof = iota // f+1 replicas have voted for it
	Named                 // operators have chosen it in a forced reconfiguration
	Agreed                // a quorum has voted for it
)

// dispute is an open disagreement with more than f peers. The zero value is none.
type dispute struct {
	ordinal  uint64 // of the newest disputed checkpoint
	outvoted bool   // f+1 peers agree with each other
}

// ruling is the last checkpoint at which the replica was overruled. The zero value is none.
type ruling struct {
	ordinal     uint64
	own, others wire.Digest
	quorum      bool // has voted for others; before version 1.8.0, f+1 votes were enough
}

// Trust is what a replica knows about the correctness of its application's state. The zero value has never been in
// doubt.
type Trust struct {
	// These are durable.
	verdict  Verdict
	dispute  dispute
	ruling   ruling
	wrong    uint64          // checkpoints that the replica wrote up to this ordinal are never restored
	onTrial  bool            // it was overruled, and no quorum has confirmed a checkpoint of its own since
	evidence transfer.Target // its first own checkpoint of the open incident
	branch   uint32          // the last epoch to whose history the state is known to belong

	condemnations int    // in this process
	borrowed      uint64 // the newest checkpoint that this process has fetched or installed
	void          uint64 // results up to this ordinal may come from a disputed state that was replaced
}

// Start begins a process whose log continues from an ordinal. newest is the ordinal of its newest checkpoint, and stored
// is the digest of the one at OverruledAt.
func (t *Trust) Start(from, newest uint64, stored wire.Digest) {
	if t.ruling.ordinal != 0 && stored == t.ruling.others {
		t.ruling.quorum = true // an earlier release has replaced the replica's own checkpoint, so only this one is left
	}
	if t.Stops() {
		t.verdict, t.wrong, t.onTrial = Condemned, max(newest, t.ruling.ordinal, 1), true
	}
	if t.Wrong(from) {
		t.verdict = Condemned
	}
}

// Learn takes a stable checkpoint. It corrects a ruling of an earlier release, which may lack a quorum.
func (t *Trust) Learn(stable transfer.Target) {
	if stable.Ordinal != 0 && stable.Ordinal == t.ruling.ordinal {
		t.ruling.others, t.ruling.quorum = stable.Digest, true
	}
}

// Borrow notes a checkpoint that the replica has not computed. Votes for it confirm nothing.
func (t *Trust) Borrow(ordinal uint64) { t.borrowed = max(t.borrowed, ordinal) }

// Dissent opens a dispute: more than f votes differ from the replica's own checkpoint. Its digest is zero if a replay has
// computed it.
func (t *Trust) Dissent(own transfer.Target, outvoted bool) {
	if !t.Wrong(own.Ordinal) {
		t.dispute = dispute{max(t.dispute.ordinal, own.Ordinal), t.dispute.outvoted || outvoted}
		t.keep(own)
	}
}

// Confirm says that a quorum has voted for the checkpoint of an ordinal that this process has written.
func (t *Trust) Confirm(ordinal uint64) {
	if ordinal > t.borrowed && ordinal >= t.dispute.ordinal && t.verdict == Sound {
		t.dispute, t.onTrial, t.evidence = dispute{}, false, transfer.Target{}
	}
}

// Overrule says that a quorum has voted for another digest than the replica's own.
func (t *Trust) Overrule(own transfer.Target, others wire.Digest) {
	if t.Wrong(own.Ordinal) { // that state has been replaced since
		return
	}
	t.verdict = Overruled
	if t.onTrial {
		t.verdict = Faulty
	}
	t.keep(own)
	t.ruling, t.wrong, t.dispute = ruling{own.Ordinal, own.Digest, others, true}, math.MaxUint64, dispute{}
}

// RollBack forgets what is known about the ordinals after kept, which may be executed again with other updates.
func (t *Trust) RollBack(kept uint64) {
	if t.Stops() { // only Start ends that
		return
	}
	t.wrong, t.borrowed = min(t.wrong, kept), min(t.borrowed, kept)
	t.dispute.ordinal = min(t.dispute.ordinal, max(kept, 1))
	if t.ruling.ordinal >= kept {
		t.ruling = ruling{}
	}
}

// Follow says that the state belongs to the history of an epoch, or is condemned.
func (t *Trust) Follow(epoch uint32) { t.branch = max(t.branch, epoch) }

// Predates reports whether the state is not known to belong to the history of an epoch or a later one.
func (t *Trust) Predates(epoch uint32) bool { return t.branch < epoch }

// Force condemns the state for a forced reconfiguration, which also ends a dispute. first has the ordinal at which the
// replica continues, and the digest of its own checkpoint there if that differs.
func (t *Trust) Force(first transfer.Target) {
	if t.Stops() {
		return
	}
	t.keep(first)
	if t.dispute.ordinal != 0 || first.Digest != (wire.Digest{}) {
		t.void = first.Ordinal
	}
	t.dispute = dispute{}
	t.Condemn()
}

// Condemn has the state replaced.
func (t *Trust) Condemn() {
	if !t.Stops() {
		t.verdict = Condemned
		t.condemnations++
	}
}

// Replaced says that the application has given up its state in a call that began with the Trust before.
func (t *Trust) Replaced(before *Trust) {
	if t.verdict == Condemned && before.verdict == Condemned && !t.CondemnedSince(before) {
		t.verdict = Sound
	}
}

// CondemnedSince reports whether Condemn was called after an earlier copy of the Trust was made.
func (t *Trust) CondemnedSince(before *Trust) bool { return t.condemnations != before.condemnations }

func (t *Trust) keep(own transfer.Target) {
	if t.evidence.Ordinal == 0 && own.Digest != (wire.Digest{}) {
		t.evidence = own
	}
}

// Verdict returns the current verdict.
func (t *Trust) Verdict() Verdict { return t.verdict }

// Stops reports whether the replica must stop.
func (t *Trust) Stops() bool { return t.verdict == Overruled || t.verdict == Faulty }

// Accepts reports whether the core or the application may install a checkpoint with a proof. If states differ, two groups
// can each have f+1 votes. Those then do not suffice, and neither for the first state after an overruled one.
func (t *Trust) Accepts(p Proof) bool {
	return p != Attested || t.dispute.ordinal == 0 && (!t.onTrial || t.borrowed > 0 && t.verdict == Sound)
}

// Wrong reports whether a checkpoint that this replica has written must be neither restored nor offered to others.
func (t *Trust) Wrong(ordinal uint64) bool { return t.wrong > 0 && ordinal <= t.wrong }

// Dispute returns the ordinal of the newest disputed checkpoint, or 0 if there is no open dispute.
func (t *Trust) Dispute() uint64 { return t.dispute.ordinal }

// Withholds reports whether the replica must not show the application's state to any client.
func (t *Trust) Withholds() bool { return t.dispute.outvoted || t.Stops() }

// WithheldThrough returns the last ordinal whose results the replica must not give out, or 0.
func (t *Trust) WithheldThrough() uint64 {
	if t.Withholds() {
		return math.MaxUint64
	}
	return t.void
}

// Evidence returns the replica's own checkpoint of which it keeps a copy; zero if there is none.
func (t *Trust) Evidence() transfer.Target { return t.evidence }

// OverruledAt returns the ordinal at which the replica was last overruled, or 0.
func (t *Trust) OverruledAt() uint64 { return t.ruling.ordinal }

// Ruling reports whether the replica was last overruled at an ordinal, and returns the quorum's checkpoint there. That
// is zero if only f+1 votes are known.
func (t *Trust) Ruling(ordinal uint64) (quorum transfer.Target, overruled bool) {
	overruled = ordinal != 0 && ordinal == t.ruling.ordinal
	if overruled && t.ruling.quorum {
		quorum = transfer.Target{Ordinal: ordinal, Digest: t.ruling.others}
	}
	return quorum, overruled
}
