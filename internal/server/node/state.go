package node

import (
	"fmt"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
)

// The words of Node.State. Some are followed by a colon and details.
const (
	StateRunning           = string(membership.Running)
	StateApplicationBehind = "application-behind"
	StateApplicationFailed = "application-failed"
	StateApplicationWaits  = "application-transferring" // for a peer's state at a transfer point, or for a checkpoint
	StateDraining          = "draining"
	StateRestoring         = "restoring" // the write-ahead log is being replayed
	StateCrashed           = "crashed"
	StateWaiting           = "waiting" // reported by a process whose replica has stopped, and will restart
	StateClosed            = "closed"
	StateStarting          = string(membership.Confirming)
	StateRenewing          = string(membership.Rekeying)
	StateResetting         = string(membership.Resetting)
	StateJoining           = string(membership.Joining)
	StateLeaving           = string(membership.Leaving)
	StateCutOff            = string(membership.CutOff)
)

// activity is the state of the replica's membership, with an explanation.
type activity struct {
	state membership.State
	why   string
}

// SetActivity supplies the state of the replica's membership. It affects only the result of State.
func (n *Node) SetActivity(state membership.State, why string) {
	n.activity.Store(&activity{state, why})
}

// State describes the replica for operators. Of several states that apply, it returns the most serious.
func (n *Node) State() string {
	stopping := n.state.stopping() // first, because its causes are stored before it
	f, wanted, p := n.state.failure.Load(), intent(n.state.intent.Load()), n.state.phase()
	a, m := n.deliver.Standing(), n.activity.Load()
	switch {
	case f != nil:
		return StateCrashed + ": " + f.summary
	case wanted == leaving:
		return StateLeaving + ": the next epoch begins"
	case stopping || p == stopped:
		return StateClosed
	case m.state == membership.Rekeying, m.state == membership.Resetting: // peers and operators count these replicas
		return string(m.state) + ": " + m.why
	case a.State == delivery.Failed:
		return StateApplicationFailed + ": " + firstLine(a.Why)
	case wanted == draining:
		return StateDraining
	case m.state == membership.Leaving, m.state == membership.Confirming && p == asking,
		m.state == membership.CutOff && p == running:
		return string(m.state) + ": " + m.why
	case p == replaying:
		return fmt.Sprintf("%s: %d %% of the log", StateRestoring, n.loop.published.report.Load().percent)
	case p == asking:
		return StateStarting
	case p == joining:
		return StateJoining
	case a.State == delivery.Behind: // last, because these two states say that the replica votes
		return fmt.Sprintf("%s: missed from ordinal %d", StateApplicationBehind, a.MissedFrom)
	case a.State == delivery.Waiting:
		return StateApplicationWaits
	}
	return StateRunning
}

// Draining reports whether Drain has been called, which a more serious State can hide.
func (n *Node) Draining() bool { return intent(n.state.intent.Load()) == draining }

// AwaitsState reports whether the application waits for a state, which a more serious State can hide.
func (n *Node) AwaitsState() bool { return n.deliver.Standing().State == delivery.Waiting }

// Restoring reports whether the replica is replaying its log, checking for lost state, or fetching its first state.
func (n *Node) Restoring() bool { return n.state.restoring() }

// Running reports whether the replica has completed its start, and takes part in the protocol.
func (n *Node) Running() bool { return n.state.phase() == running }

// Silent reports whether the plan forbids the replica to sign in this epoch.
func (n *Node) Silent() bool { return n.plan.Role != membership.Signs }

// Uncertain reports whether the replica needs a full check for lost state, and has not passed it. That includes a node
// that stopped before it asked.
func (n *Node) Uncertain() bool { return n.loop.fetchReport().uncertain }

// Testimony returns the replica's answer to a peer's check for lost state, and whether it suspects such a loss itself.
// Heard is nil if the replay has not completed, because the rest of the log may show more.
func (n *Node) Testimony() (w host.Witness, doubtful bool) {
	r := n.loop.fetchReport()
	if r.phase == replaying {
		return host.Witness{Replica: n.self}, false
	}
	return host.Testify(n.self, &r.Status, r.position, r.uncertain, r.certainty), r.uncertain
}

// Ending returns the durable part of what is known about the end of the epoch.
func (n *Node) Ending() host.Ending { return *n.loop.published.ending.Load() }

// Over reports whether a quorum has the last checkpoint of the epoch.
func (n *Node) Over() bool { return n.loop.published.over.Load() }

// SawEnd reports whether this node has followed the end of the epoch from its decision until it was over.
func (n *Node) SawEnd() bool { return n.Over() && !n.endingAtOpen }

// NotifyChange reports that Options.Changes has a new document, which the last checkpoint may be waiting for.
func (n *Node) NotifyChange() { n.inputs.post((*host.Host).Learned) }
