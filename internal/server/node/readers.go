package node

import (
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/state/snapshot"
)

// Mark returns the replica's read index (docs/spec/reader-protocol.md); false if it must not answer a barrier.
func (n *Node) Mark() (mark uint64, ok bool) {
	mark = n.loop.published.readIndex.Load()
	return max(mark, 1) - 1, mark > 0
}

// Query has the application answer a query once it has reached q.From and the current read index. It calls then once
// instead of q.Then, on any goroutine; then must not block. Without a read index it does not ask the application, whose
// state may be stale.
func (n *Node) Query(q delivery.Query, then func(mark uint64, marked bool, a delivery.Answer)) {
	mark, ok := n.Mark()
	if !ok {
		then(0, false, delivery.Answer{Outcome: delivery.NotYet})
		return
	}
	q.From, q.Then = max(mark, q.From), func(a delivery.Answer) { then(mark, true, a) }
	n.deliver.Query(q)
}

// UsesViews reports whether the application answers queries on views.
func (n *Node) UsesViews() bool { return n.deliver.UsesViews() }

// Checkpoint returns the newest stable checkpoint for readers, or zero if there is none; false if that is not known.
func (n *Node) Checkpoint() (follower.Checkpoint, bool) {
	if _, ok := n.Mark(); !ok {
		return follower.Checkpoint{}, false
	}
	return n.checkpoints.ForReaders()
}

// Store returns the store of the replica's checkpoints.
func (n *Node) Store() *snapshot.Store { return n.checkpoints.Store() }

// Applied is delivery.Deliverer.Applied.
func (n *Node) Applied() (ordinal uint64, change <-chan struct{}) { return n.deliver.Applied() }

// Joining reports whether the replica has yet to get the state with which a later epoch begins. That may take hours.
func (n *Node) Joining() bool {
	phase := n.state.phase()
	return phase == joining || phase < joining && n.loop.start.lacksState
}
