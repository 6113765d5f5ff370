package membership

import (
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/clock"
)

// phase is the replica's knowledge of whether its epoch has ended. The phases are ordered by the strength of the
// evidence, so that one peer's answer cannot undo what another has proved.
//
// The two middle phases come from the probes for a forced change (probe.go). A replica that has missed only ordinary
// changes usually goes directly from phaseCurrent to phaseConfirmed.
type phase int

const (
	// phaseCurrent means that no probe shows an end of the epoch.
	phaseCurrent phase = iota
	// phaseExamining means that a peer shows a change that it cannot have forged, and that more evidence is
	// in flight. A start waits for it, for at most examineTime. A running replica is not affected.
	phaseExamining
	// phaseEnded means that a probe has proved that the epoch must not resume. The replica searches for the successor
	// even if it is connected to a quorum. Meanwhile a start waits, and a running replica continues to run.
	phaseEnded
	// phaseConfirmed means that the replica leaves the epoch by epochTracker.successor. The owner then stops stepping.
	// The normal end of an epoch leads here too. A plan alone does not: see Member.isReplaced and Member.admit.
	phaseConfirmed
)

// event is an input to phase.after.
type event int

const (
	// Each step evaluates all probes again, and begins with one of these events.
	recheckStarting event = iota // the replica is starting
	recheck                      // it is not

	// Each answer to a probe then results in one of these.
	claimDismissed  // the answer shows nothing of interest, and the peer is not probed again in this period
	claimUnproven   // the probe continues, but a Byzantine peer could cause this, so it does not extend a start's wait
	evidencePending // the change is credible, and its chain or its witnesses are awaited
	endProven       // a final forced change or a confirmed roster shows that the epoch has ended

	// successorConfirmed means that the next epoch is known, and that no peer needs the replica in this one.
	successorConfirmed
)

// after returns the phase that follows p after an event. It defines all transitions; "-" means no change:
//
//	                    current    examining  ended      confirmed
//	recheckStarting     -          current    -          ended
//	recheck             -          current    current    current
//	claimDismissed      -          -          -          -
//	claimUnproven       -          -          -          -
//	evidencePending     examining  -          -          -
//	endProven           ended      ended      -          -
//	successorConfirmed  confirmed  confirmed  confirmed  -
func (p phase) after(e event) phase {
	switch e {
	case recheckStarting:
		if p >= phaseEnded { // a start keeps the proof even if the peer that showed it becomes unreachable
			return phaseEnded
		}
		return phaseCurrent
	case recheck:
		return phaseCurrent
	case evidencePending:
		return max(p, phaseExamining)
	case endProven:
		return max(p, phaseEnded)
	case successorConfirmed:
		return phaseConfirmed
	default:
		return p
	}
}

// epochTracker finds out whether the replica's epoch has ended without it, and plans how to reach a later one. It asks
// peers and reads the stored changes. It stores nothing, and has no access to the Member or its Output.
type epochTracker struct {
	*observer

	phase     phase
	successor *reconfig.Document // the change by which this step has entered phaseConfirmed, or nil

	looks lookCounts
	// unconfirmed counts the looks in which a peer has shown a valid operators' change that the replica cannot follow.
	unconfirmed streak
	// disputed counts the probe periods in which a peer has shown a forced change, or only changes after the next one.
	disputed streak
	// advice is reset in each step.
	advice advice

	// The remaining fields are the progress of work that takes several steps.

	probed        map[Question]bool            // the probes that are finished for this period
	histories     map[Peer]*peerHistory        // see readHistory
	lineages      map[Peer]*succession.Lineage // see readLineage
	chainDeadline clock.Instant                // ends the wait for a better chain; 0 until planChain first waits
	copyDeadline  clock.Instant                // ends the wait for more copies; 0 until bestCopy first waits
}

func newEpochTracker(o *observer) epochTracker {
	return epochTracker{observer: o, probed: map[Question]bool{}, lineages: map[Peer]*succession.Lineage{}}
}

// handle applies an event. No other function assigns the phase.
func (t *epochTracker) handle(e event) { t.phase = t.phase.after(e) }

// leaveBy enters phaseConfirmed, unless d is nil.
func (t *epochTracker) leaveBy(d *reconfig.Document) {
	if d != nil {
		t.successor = d
		t.handle(successorConfirmed)
	}
}

// lookCounts are the tracker's timers, in looks.
type lookCounts struct {
	total    int
	sinceCut int // since the epoch reached its last ordinal
	isolated int // consecutive looks without links to a quorum
	stalled  int // consecutive looks at which the replica was isolated, or in phaseEnded
}

// tick advances the timers by one look.
func (t *epochTracker) tick() {
	t.looks.total++
	if t.self.Ending.Cut != 0 {
		t.looks.sinceCut++
	}
	t.looks.isolated = countWhile(t.looks.isolated, t.self.Connected < t.group.Quorum())
	t.looks.stalled = countWhile(t.looks.stalled, t.isolated() || t.phase == phaseEnded)
	t.unconfirmed.endInterval()
	if t.looks.total%probeLooks == 0 {
		clear(t.probed)
		t.disputed.endInterval()
	}
}

// isolated reports whether the replica lacked links to a quorum at the last look.
func (t *epochTracker) isolated() bool { return t.looks.isolated > 0 }

// countWhile returns count+1 if a condition still holds, and otherwise 0.
func countWhile(count int, holds bool) int {
	if holds {
		return count + 1
	}
	return 0
}

// streak counts the consecutive intervals in which a condition was observed at least once.
type streak struct {
	length int  // in finished intervals
	seen   bool // in the current interval
}

func (s *streak) observe(holds bool) { s.seen = s.seen || holds }

func (s *streak) endInterval() { *s = streak{length: countWhile(s.length, s.seen)} }

// advice is the tracker's part of one step's Output. No rule reads it.
type advice struct {
	wake        clock.Instant // see Output.Wake
	unwitnessed bool          // see Output.Unwitnessed
	outdated    bool          // see Output.Outdated
}

// The warnings are delayed, because their conditions also hold briefly during a normal reconfiguration.
const (
	warnLooks   = 3
	warnPeriods = 2
)

// warnIfDisputed warns if the replica has a quorum, and so appears healthy, while the probes keep finding signs of a
// later epoch.
func (t *epochTracker) warnIfDisputed() {
	if t.disputed.length >= warnPeriods && !t.isolated() && !t.self.Replaying {
		t.advice.unwitnessed = true
	}
}

// warnIfNoRoute says why neither a chain nor a skip leads to a later epoch. It overrides warnIfDisputed.
func (t *epochTracker) warnIfNoRoute() {
	gaps := 0
	for _, p := range t.others {
		if c, _ := t.chainOf(p); c != nil && c.count > 0 && c.firstEpoch != t.cfg.Cluster.Epoch+1 {
			gaps++
		}
	}
	t.advice.unwitnessed = t.unconfirmed.seen && t.unconfirmed.length >= warnLooks
	t.advice.outdated = gaps > t.group.F() && t.looks.stalled > warnLooks
}
