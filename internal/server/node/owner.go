package node

import (
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/mailbox"
	"github.com/primebft/prime/transport"
)

// deliveryOwner implements delivery.Owner with the parts of the node that are safe for concurrent use.
type deliveryOwner struct {
	self     group.ID
	keyring  *sign.Keyring
	net      transport.Transport
	state    *runState
	executed *mailbox.Mailbox[effect.Delivery]
	inputs   *inputQueue
	intake   *intake
	pipeline *pipeline
	usage    *usageGuard
}

func (o *deliveryOwner) Ready() <-chan struct{}              { return o.executed.Ready() }
func (o *deliveryOwner) Replaying() bool                     { return o.state.phase() != running }
func (o *deliveryOwner) Connected() int                      { return connected(o.net.Peers()) }
func (o *deliveryOwner) Admits(way app.Way, since int) error { return o.usage.admits(way, since) }
func (o *deliveryOwner) Uses(way app.Way)                    { o.usage.uses(way) }
func (o *deliveryOwner) Missed(upTo uint64)                  { o.intake.abortSkipped(upTo) }
func (o *deliveryOwner) RequestTransfer()                    { o.inputs.requestTransfer() }
func (o *deliveryOwner) AbortUpdates(cause error)            { o.intake.abortFailed(cause) }
func (o *deliveryOwner) FailApplication(cause error)         { o.state.failApplication(cause) }
func (o *deliveryOwner) FailStorage(cause error)             { o.state.failStorage(cause) }

func (o *deliveryOwner) Take(spare []effect.Delivery) []effect.Delivery {
	o.pipeline.recycler.collect(spare)
	all, _ := o.executed.Take(spare)
	return all
}

func (o *deliveryOwner) Asks(client [32]byte) bool {
	return o.keyring.Admits((*wire.ClientID)(&client), o.self)
}

func (o *deliveryOwner) Progress() {
	o.pipeline.observeApplication()
	o.inputs.notifyProgress()
}
