package node

import (
	"fmt"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
)

// keepEnding makes durable how the epoch ends. Whatever follows from that may be in the log next.
func (n *Node) keepEnding(e host.Ending) {
	var err error
	if n.durable() { // an ephemeral replica passes it on in its Heir
		err = n.dir.SetEnding(host.Ended{Epoch: n.epoch, Ending: e})
	}
	if err != nil {
		n.broke(fmt.Errorf("cannot record the end of the epoch: %w", err))
		return
	}
	n.ending.Store(&e)
	if f := n.onEnding.Load(); f != nil {
		(*f)()
	}
	switch {
	case e.Agreed: // and the replica says that
	case e.Cut == 0:
		n.log.Info("reconfiguration ordered; the next epoch begins after the next checkpoint", "decided", e.Decided)
	default:
		n.log.Info("reached the last ordinal of this epoch; the next epoch begins when a quorum has the checkpoint",
			"last", e.Cut)
	}
}

// ends does what follows from the end of the epoch. Only the loop calls it.
func (n *Node) ends(out *host.Output) {
	if out.Ending != nil {
		n.keepEnding(*out.Ending)
	}
	if out.Fill {
		n.fill()
	}
	if out.Over {
		n.log.Info("a quorum has the last checkpoint of this epoch", "epoch", n.epoch)
		close(n.over)
	}
}

// OnEnding sets what is called when more is known of how the epoch ends. It must not wait.
func (n *Node) OnEnding(f func()) { n.onEnding.Store(&f) }

// Learned says that a change is here by now that the cluster has decided.
func (n *Node) Learned() { n.loop.events.put(1, n.loop.host.Learned) }

// OnFill sets what is called when an update with the payload host.Filler is to be submitted. It must not wait.
func (n *Node) OnFill(f func()) { n.onFill.Store(&f) }

func (n *Node) fill() {
	if f := n.onFill.Load(); f != nil {
		(*f)()
	}
}

// fillAgain has another filler submitted once a second until the last checkpoint is due: one may have been lost.
func (n *Node) fillAgain(clock.Instant) {
	if e := n.loop.host.Ending(); e.Decided != 0 && e.Cut == 0 {
		n.fill()
	}
}

// Ending is how the epoch ends, as far as that is decided.
func (n *Node) Ending() host.Ending {
	if e := n.ending.Load(); e != nil {
		return *e
	}
	return host.Ending{}
}

// Over is closed when the epoch has ended and the replica may leave it.
func (n *Node) Over() <-chan struct{} { return n.over }

// Ballot knows which updates end the epoch.
func (n *Node) Ballot() *reconfig.Ballot { return n.shared.Ballot() }

// goOn lets a core that has seen nothing of its epoch begin where the one before ended, if this replica was there.
// False says that it has to get the cluster's state from others first. Only the loop calls it.
func (n *Node) goOn(now clock.Instant) bool {
	if n.loop.host.Begins(n.first) {
		return true
	}
	state, digest, err := n.checkpoints.Initial()
	switch {
	case err != nil:
		n.broke(err)
	case state == nil:
		n.log.Info("this replica has no state yet; fetching it from its peers")
	default:
		n.log.Info("entering the next epoch", "epoch", n.epoch, "after", state.Ordinal)
		n.loop.host.Fetched(now, state, digest)
	}
	return state != nil
}
