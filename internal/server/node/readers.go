package node

import (
	"sync/atomic"

	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/state/snapshot"
)

// toldCheckpoint is the checkpoint that readers were told of last. The node keeps it to read its head only once.
type toldCheckpoint = atomic.Pointer[follower.Checkpoint]

// Checkpoint is the newest stable one that is here, as readers are told; the zero one if there is none. False: the
// replica does not know now.
func (n *Node) Checkpoint() (follower.Checkpoint, bool) {
	if _, ok := n.Mark(); !ok {
		return follower.Checkpoint{}, false
	}
	n.checkpoints.mu.Lock()
	newest := n.checkpoints.newest
	n.checkpoints.mu.Unlock()
	last := n.toldCheckpoint.Load()
	if newest.Ordinal == 0 {
		return follower.Checkpoint{}, true
	}
	if last != nil && last.Digest == newest.Digest {
		return *last, true
	}
	here := n.checkpoints.store.Find(newest.Digest)
	if here == nil {
		return follower.Checkpoint{}, false
	}
	block, err := here.AppendBlock(nil, 0)
	if err != nil {
		return follower.Checkpoint{}, false
	}
	due, _, err := parseStreamHead(block)
	if err != nil {
		return follower.Checkpoint{}, false
	}
	c := follower.Checkpoint{Ordinal: newest.Ordinal, Digest: newest.Digest, Sum: due.Digest, Records: due.Records,
		Snapshot: hasState(due.Content)}
	n.toldCheckpoint.Store(&c)
	return c, true
}

// Store has the replica's checkpoints.
func (n *Node) Store() *snapshot.Store { return n.checkpoints.store }

// Applied is the last ordinal whose effect the application has, 0 while it lacks a state, and when that may have
// changed.
func (n *Node) Applied() (ordinal uint64, change <-chan struct{}) { return n.deliver.Applied() }

// DatabaseAhead reports whether the application's database has a state that the stream has yet to confirm or replace.
func (n *Node) DatabaseAhead() bool { return n.deliver.DatabaseAhead() }

// keptForReaders is how many bytes of records a replica holds at most because they follow the stable checkpoint: four
// times what lies between two, as of the core's history.
func (n *Node) keptForReaders() int {
	if !n.cfg.Cluster.HasReaders() {
		return 0
	}
	return 4 * max(n.cfg.Cluster.Limits.CheckpointBytes, n.cfg.Node.Queues.WatchBytes)
}
