package node

import (
	"errors"
	"fmt"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/datadir"
)

// ErrReplicaUpdates says that the cluster takes no updates under the keys of replicas.
var ErrReplicaUpdates = errors.New("replicas may not submit")

// ErrRemoved is prime.ErrRemoved.
var ErrRemoved = datadir.ErrRemoved

// errRemovedClosed is the answer to updates at a removed replica that is still running.
var errRemovedClosed = fmt.Errorf("%w: %w; submit to another replica", ErrClosed, ErrRemoved)

// Remove makes the replica refuse updates, and ends those in flight: the next epoch has begun without it.
func (n *Node) Remove(why string) {
	if !n.removed.Swap(true) {
		n.log.Warn("this replica accepts no more updates: " + why)
		n.giveUp(errRemovedClosed)
	}
}

// Submit queues an update of one of this replica's clients to be introduced. The caller has checked that its client is
// admitted and, in a cluster where clients sign, its signature. The outcome goes to Replies. Errors: ErrOverloaded,
// ErrReplicaUpdates, ErrOversized, ErrFalseDecision, ErrApplication, ErrExcluded, ErrClosed; the update has then not
// been accepted.
func (n *Node) Submit(u wire.Update) error {
	if n.Silences(u.Client) && string(u.Payload) != host.Filler && !n.Ballot().Meant(u.Payload) &&
		!n.IsCheckpointRequest(u.Payload) {
		return fmt.Errorf("%w: this cluster has replicas_submit = false; submit with a client key that was added with "+
			"prime change --add-client", ErrReplicaUpdates)
	}
	if limit := n.cfg.Cluster.Limits.UpdateBytes; len(u.Payload) > limit {
		return fmt.Errorf("%w: it has %d bytes and the cluster's update_bytes is %d", ErrOversized, len(u.Payload), limit)
	}
	if n.Ballot().False(&u) {
		return fmt.Errorf("%w: the update claims to end epoch %d, but too few replicas have signed it; reconfigure the "+
			"cluster with prime change", ErrFalseDecision, n.epoch)
	}
	if n.removed.Load() {
		return errRemovedClosed
	}
	if why := n.exclusion(); why != "" {
		return fmt.Errorf("%w: %s; submit to another replica", ErrExcluded, why)
	}
	a := n.deliver.Standing()
	if !a.Answers() {
		return fmt.Errorf("%w: %s; submit to another replica", ErrApplication, n.State())
	}
	if err := n.backpressure(&a); err != nil && n.addsWork(&u) {
		n.overloaded.Add(1)
		return err
	}
	room := n.submitLimit - int(n.loop.pending.Load())
	n.updates.Accept(u.Client, u.Seq)
	added, open := n.loop.submits.offer(u, len(u.Payload)+host.UpdateOverhead, room)
	switch {
	case added:
		n.submitted.Add(1)
		return nil
	case !open: // between two epochs, it is handed in again
		return ErrClosed
	}
	n.updates.Drop(effect.Refusal{Client: u.Client, Seq: u.Seq})
	n.overloaded.Add(1)
	return n.NotIntroduced()
}

// backpressure returns an error if the application or the disk could not handle a new update in time.
func (n *Node) backpressure(a *delivery.Standing) error {
	if a.Bytes > n.cfg.Node.Queues.DeliverBytes {
		return n.behind(a.Bytes)
	}
	work := n.monitor.Work(a)
	if why := work.Refusal(); why != "" {
		return fmt.Errorf("%w: %s; try again later, or submit to another replica", ErrOverloaded, why)
	}
	return nil
}

// addsWork reports whether an update is new work for the application. Updates that end an epoch are not, so load cannot
// block a key rotation. Neither is an update that is resubmitted in the next epoch.
func (n *Node) addsWork(u *wire.Update) bool {
	return string(u.Payload) != host.Filler && !n.Ballot().Meant(u.Payload) && !n.updates.InFlight(u.Client, u.Seq)
}

// Silences reports whether a key is a replica's in a cluster whose replicas may not submit.
func (n *Node) Silences(client wire.ClientID) bool { return n.shared.Silences(client) }

// RequestTransfer has a transfer point of this replica ordered: its application waits for one. It does not wait itself.
// See app.Transferrer.
func (n *Node) RequestTransfer() {
	n.loop.events.put(1, func(now clock.Instant) { n.loop.host.Step(now, core.Input{Transfer: true}) })
}

// asks reports whether a client may ask this replica for its results: another replica's own clients never do.
func (n *Node) asks(client [32]byte) bool { return n.keyring.Admits((*wire.ClientID)(&client), n.self) }

// OnGivenUp sets what is called, with the reason, when the results of updates that are under way may never be known
// here.
func (n *Node) OnGivenUp(f func(why error)) { n.onGivenUp.Store(&f) }

func (n *Node) giveUp(why error) {
	if f := n.onGivenUp.Load(); f != nil {
		(*f)(why)
	}
}

// missed gives up what is under way, because what the application is not given may have executed it. Up to where the
// core was when it came to take updates, nothing can have. Of what an earlier epoch has executed the core says so when
// it is handed in again.
func (n *Node) missed(upTo uint64) {
	if upTo > n.loop.startedAt.Load() {
		n.giveUp(errMissed)
	}
}

// errMissed is why nobody here knows what became of an update.
var errMissed = errors.New("the application skipped records by installing a newer state")
