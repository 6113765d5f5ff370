package node

import (
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/state/snapshot"
)

// Mark returns the replica's read index (docs/adr/0049-followers.md); false if it must not answer a barrier.
func (n *Node) Mark() (mark uint64, ok bool) {
	mark = n.loop.published.readIndex.Load()
	return max(mark, 1) - 1, mark > 0
}

// Query has the application answer a query once it has reached atLeast and the current read index. It calls then once,
// within about a second, on any goroutine; then must not block. Without a read index it does not ask the application,
// whose state may be stale. The zero key is the replica's own program, which has no other replica to ask: its queries
// also wait for the application's backlog.
func (n *Node) Query(key [32]byte, atLeast uint64, payload []byte,
	then func(mark uint64, marked bool, a delivery.Answer)) {
	mark, ok := n.Mark()
	if !ok {
		then(0, false, delivery.Answer{Outcome: delivery.NotYet})
		return
	}
	n.deliver.Query(delivery.Query{
		Key: key, From: max(mark, atLeast), Payload: payload, Then: func(a delivery.Answer) { then(mark, true, a) },
		Patient: key == [32]byte{},
	})
}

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
