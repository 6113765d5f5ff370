package membership

import "github.com/primebft/prime/internal/engine/host"

// Plan is how a replica starts an epoch. The caller carries it out in the order of the fields.
type Plan struct {
	// Survey, if set, is the whole plan: query the peers once, and call Start again with the outcome.
	Survey Survey

	// Record, if set, is why Loss and a new key must be stored. That also applies to a start that is refused.
	Record  Cause
	Loss    Loss
	Refusal Refusal
	// Settle says to rewrite the marker, so that the directory no longer counts as a copy.
	Settle bool
	// FinishRotation says to mark the directory as new and to remove the record of the loss.
	FinishRotation bool

	Role Role
	// Blank says that the directory shows neither an earlier run nor that there was none.
	Blank bool
	// LegacyRule says that a log without a recorded execution rule follows that of WithTransport up to release 3.
	LegacyRule bool
	// MarkEarly says to write the marker as soon as the log is open. Otherwise it is written after the check, so that
	// every start repeats the check until the peers have answered.
	MarkEarly bool
	// Withdraw says to remove the record of the loss once the log is open. In a Blank directory the record must stay
	// until the marker is written, because it alone shows that the loss preceded this epoch.
	Withdraw bool

	withLog, withoutLog Check // see CheckFor
	fresh               bool  // the directory shows that the replica has signed nothing but what its log has
	unproven            bool  // the log may be from an earlier start whose check did not finish
	restored            bool  // see Handoff
	needsLog            bool  // without a log, the replica must not sign with its key
	tracked             bool  // see Setup
}

// Survey is one round of questions before the log is opened. Peers that do not answer are ignored.
type Survey int

// The surveys.
const (
	NoSurvey    Survey = iota
	SurveyHeard        // a peer objects unless it shows that it has heard nothing of the replica in this epoch
)

// Cause is why a start records a state loss.
type Cause int

// The causes.
const (
	NoCause      Cause = iota
	NoDurableRun       // the marker is ephemeral or damaged
	LostLog
	LostKey
	UnusableNewKey // the loss is recorded already, but its key is missing, or may have signed since it was copied
)

// Refusal is why a replica must not start.
type Refusal int

// The refusals.
const (
	NotRefused       Refusal = iota
	WasDurable               // an ephemeral replica in the directory of a durable one
	WasEphemeral             // it may have signed without a log, and cannot get a new key
	CannotAwaitReset         // it must wait for a reset, and has no port
	CopyWithoutPort          // the directory is a copy, and the replica cannot ask
	BlankAlone               // the directory is blank, and there are no peers
	BlankWithoutPort         // the directory is blank, and the replica cannot ask
	BlankUntracked           // the directory is blank, and under rules 1 no peer knows what the replica has signed
	CannotConfirm            // state may be lost for another reason, and the replica cannot ask
	CannotRotate             // it needs a new key, and has the program's transport
	LogRequired              // the log is lost, and the replica cannot get a new key
)

// Role is a replica's part in an epoch.
type Role int

// The roles.
const (
	Signs    Role = iota // it takes part, after its Check
	Silent               // it opens no log, and waits for a new key or a reset
	Salvages             // it is silent, but replays the intact part of its log for a forced reconfiguration
)

// Check is how a replica consults its peers before it signs.
type Check int

// The checks.
const (
	NoCheck Check = iota
	// BoundedCheck tests whether a directory that appears intact is stale, for at most StaleCheckTime. The replica does
	// not suspect state loss meanwhile, and testifies to others as usual.
	BoundedCheck
	// FullCheck waits until the peers' answers are conclusive.
	FullCheck
)

// CheckFor returns the check of a replica that signs. emptyLog says that it has no log, or one without any step.
func (p Plan) CheckFor(emptyLog bool) Check {
	if emptyLog {
		return p.withoutLog
	}
	return p.withLog
}

// Memory completes the state that the replica has replayed, for a check. m.Blank must say whether its log is empty.
func (p Plan) Memory(c Check, m host.Memory) host.Memory {
	m.New, m.Intact, m.Blank = p.fresh, c == BoundedCheck, m.Blank && p.needsLog
	if p.unproven {
		m.Said = 0
	}
	return m
}

// Handoff returns the input for the next epoch. uncertain says that a full check has not finished, or that a check has
// found a loss. ended says that the replica took part in the whole end of the epoch in this run.
func (p Plan) Handoff(uncertain, ended bool) Handoff {
	switch {
	case p.Role != Signs: // the directory records the loss
		return Handoff{exit: missedEnd}
	case uncertain:
		return Handoff{unconfirmed, p.restored}
	case ended:
		return Handoff{exit: sawEnd}
	case !p.tracked:
		return Handoff{missedUntracked, p.restored}
	}
	return Handoff{exit: missedEnd}
}

// Intact reports whether the directory shows no loss, and is neither blank nor a copy. Otherwise the replica may have
// had a newer state than it has stored.
func (p Plan) Intact() bool { return p.Role == Signs && !p.restored }
