package change

import (
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// paths has the stages of each kind, as long as every action is OK.
var paths = map[Kind][]Stage{
	Ordinary:   {Surveying, Confirming, Trying, Signing, Voting, Deciding, Ending, Awaiting, Finishing, Done},
	Signed:     {Surveying, Confirming, TryingSigned, Voting, Deciding, Ending, Awaiting, Finishing, Done},
	Forced:     {Sealing, Confirming, Signing, Comparing, Offering, Accepting, Awaiting, Completing, Finishing, Done},
	ForcedFile: {Confirming, Comparing, Offering, Accepting, Awaiting, Completing, Finishing, Done},
	Resumed:    {Resuming, Completing, Finishing, Done},
	Reset:      {Confirming, Signing, Consenting, Finishing, Done},
}

// branches has all other transitions, except that a failure or an interruption leads to the end in stops.
var branches = map[Stage]map[Outcome]Stage{
	Surveying:  {Again: Surveying, Unsettled: Surveying, Moved: Surveying, InEffect: Finishing, Overtaken: Refused},
	Sealing:    {Again: Sealing},
	Signing:    {Deferred: Prepared},
	Voting:     {Again: Voting, Failed: Tracing},
	Deciding:   {Failed: Tracing},
	Ending:     {Overtaken: Replanning, Failed: Tracing},
	Tracing:    {OK: Awaiting, InEffect: Finishing, Overtaken: Replanning},
	Replanning: {OK: Signing, Unsettled: Replanning, Moved: Replanning, InEffect: Finishing, Overtaken: Refused},
	Rebasing:   {OK: Voting, Unsettled: Rebasing, Moved: Rebasing, InEffect: Finishing, Overtaken: Refused},
	Consenting: {Deferred: Prepared},
}

// stops has the end of a call that stops in a stage with the given claim.
var stops = map[Claim]Stage{Unchanged: Refused, Uncertain: Unknown, Effective: Committed}

// voteRounds is how often the votes are collected before the slowest replica counts as refusing.
const voteRounds = 3

// Limits bound the repetitions of actions. Each action limits its own requests.
type Limits struct {
	Poll   time.Duration // between two surveys, or two requests for checkpoints
	Settle time.Duration // for the replicas to reach a new epoch
	Agree  time.Duration // for the survivors to catch up with each other
	Epoch  time.Duration // for the surveys of one stage, and for all attempts in later epochs
}

// Options describe a call.
type Options struct {
	Kind      Kind
	Rebasable bool // Signed: the file names a series, so that it can still be committed after a key rotation
	Limits    Limits
}

// Action is the work of a stage.
type Action struct {
	Stage Stage
	Wait  time.Duration // to sleep first; it is not 0 if a survey is repeated
	Err   error         // Tracing: the failure to trace, which it returns if it fails too
	// Late means that time is up. Sealing must then choose among differing checkpoints or fail. Replanning and Rebasing
	// must fail, unless they find the change InEffect or Overtaken.
	Late bool
}

// End is the result of a call.
type End struct {
	Stage       Stage // Done, Prepared, Refused, Committed or Unknown
	At          Stage // the last stage other than Tracing
	Err         error // of the last action
	Interrupted bool
}

// Machine is the progress of one call. Only Done changes it.
type Machine struct {
	options Options
	state   End // its Stage is the current one

	tries   int           // actions of the current stage that have ended
	entered clock.Instant // when that stage began
	settled clock.Instant // until when its survey is repeated
	expires clock.Instant // when the attempts in later epochs end; Never before the first vote
}

// New returns the machine of a call whose plan has passed all checks that need no confirmation.
func New(o Options, now clock.Instant) *Machine {
	m := &Machine{options: o, expires: clock.Never}
	m.enter(paths[o.Kind][0], now)
	return m
}

// Next returns the action to perform, or false if the call has ended.
func (m *Machine) Next(now clock.Instant) (Action, bool) {
	a := Action{Stage: m.state.Stage}
	if m.tries > 0 && a.Stage != Voting { // a wait would only age the votes
		a.Wait = m.options.Limits.Poll
	}
	switch a.Stage {
	case Done, Prepared, Refused, Committed, Unknown:
		return Action{}, false
	case Sealing:
		a.Late = now.Sub(m.entered) > m.options.Limits.Agree
	case Tracing:
		a.Err = m.state.Err
	case Replanning, Rebasing:
		a.Late = now > m.expires
	}
	return a, true
}

// Done ends the action. It panics if the stage cannot have the outcome.
func (m *Machine) Done(now clock.Instant, o Outcome, err error) {
	stage := m.state.Stage
	if stage != Tracing {
		m.state.At = stage
	}
	m.state.Err, m.state.Interrupted = err, o == Interrupted
	m.tries++
	switch o {
	case Unsettled:
		m.settled = max(m.settled, m.entered.Add(m.options.Limits.Settle))
	case Moved:
		m.settled = now.Add(m.options.Limits.Settle)
	}
	if next := m.after(o); next != stage {
		m.enter(next, now)
	} else if !m.mayRepeat(now) {
		m.enter(m.after(Failed), now)
	}
}

// End returns the result, once Next has returned false.
func (m *Machine) End() End { return m.state }

// after returns the stage that follows an outcome of the current one.
func (m *Machine) after(o Outcome) Stage {
	stage, path := m.state.Stage, paths[m.options.Kind]
	next, isBranch := branches[stage][o]
	switch {
	case next == Replanning && m.options.Rebasable:
		return Rebasing
	case isBranch:
		return next
	case o == OK:
		return path[slices.Index(path, stage)+1]
	case o == Failed, o == Interrupted:
		return stops[stage.Claim()]
	}
	panic(fmt.Sprintf("change: stage %q cannot have outcome %d", stage, o))
}

func (m *Machine) enter(s Stage, now clock.Instant) {
	m.state.Stage, m.tries, m.entered, m.settled = s, 0, now, now
	if s == Voting {
		m.expires = min(m.expires, now.Add(m.options.Limits.Epoch))
	}
}

func (m *Machine) mayRepeat(now clock.Instant) bool {
	switch m.state.Stage {
	case Sealing: // until Action.Late
		return true
	case Voting:
		return m.tries < voteRounds
	}
	// A replica cannot vote while it moves to the next epoch, so every survey is repeated at least once.
	return m.tries == 1 || now <= min(m.settled, m.entered.Add(m.options.Limits.Epoch))
}
