package node

import (
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/state/snapshot"
)

// Checkpoint is the newest stable one that is here, as readers are told; the zero one if there is none. False: the
// replica does not know now.
func (n *Node) Checkpoint() (follower.Checkpoint, bool) {
	if _, ok := n.Mark(); !ok {
		return follower.Checkpoint{}, false
	}
	return n.checkpoints.ForReaders()
}

// Store has the replica's checkpoints.
func (n *Node) Store() *snapshot.Store { return n.checkpoints.Store() }

// Applied is the last ordinal whose effect the application has, 0 while it lacks a state, and when that may have
// changed.
func (n *Node) Applied() (ordinal uint64, change <-chan struct{}) { return n.deliver.Applied() }

// Application returns the adapter of the application.
func (n *Node) Application() *delivery.Adapter { return n.deliver.Adapter() }
