package delivery

import (
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
)

// Owner is the replica that runs an epoch of an Applier. Any goroutine may call its methods, and only Uses may block.
type Owner interface {
	// Take returns the ordinals that the core has executed since the last call. It may reuse the memory of spare,
	// including that of its Updates.
	Take(spare []effect.Delivery) []effect.Delivery
	// Ready has a token when Take may return something.
	Ready() <-chan struct{}
	// Replaying reports whether the replica is still starting, so that ordinals may come from its write-ahead log.
	Replaying() bool
	// Connected counts the replicas that this one is connected to, including itself.
	Connected() int
	// Asks reports whether a client may ask this replica for its results.
	Asks(client [32]byte) bool
	// Admits returns an error if a process of this way may not attach; since is its SnapshotsSince.
	Admits(way app.Way, since int) error

	// Uses records the way of the application before its first result or checkpoint.
	Uses(way app.Way)
	// Progress is called when ordinals have been recorded, or the application has finished a turn.
	Progress()
	// Missed is called when the application will not get the records up to an ordinal.
	Missed(upTo uint64)
	// RequestTransfer has a transfer point ordered.
	RequestTransfer()

	// AbortUpdates ends the updates in flight, because the application has failed. The replica continues to order.
	AbortUpdates(cause error)
	// FailApplication stops the replica because of its application. It is called at most once.
	FailApplication(cause error)
	// FailStorage stops the replica because its log, history or checkpoint cannot be used.
	FailStorage(cause error)
}

// NopOwner is an Owner that is fully connected, permits everything and ignores all events. Followers use it, and the
// simulator embeds it.
type NopOwner struct{}

func (NopOwner) Take([]effect.Delivery) []effect.Delivery { return nil }
func (NopOwner) Ready() <-chan struct{}                   { return nil }
func (NopOwner) Replaying() bool                          { return false }
func (NopOwner) Connected() int                           { return group.MaxReplicas }
func (NopOwner) Asks([32]byte) bool                       { return true }
func (NopOwner) Admits(app.Way, int) error                { return nil }
func (NopOwner) Uses(app.Way)                             {}
func (NopOwner) Progress()                                {}
func (NopOwner) Missed(uint64)                            {}
func (NopOwner) RequestTransfer()                         {}
func (NopOwner) AbortUpdates(error)                       {}
func (NopOwner) FailApplication(error)                    {}
func (NopOwner) FailStorage(error)                        {}
