package node

import (
	"errors"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/state/snapshot"
)

// Heir is what goes on in the next epoch while the process does: the folder stays locked, and neither the application
// nor anybody who watches the stream or waits for a result notices the change.
type Heir struct {
	records *delivery.Records
	replies *reply.Store
	deliver *delivery.Deliverer
	journal *journal // of the epoch that is over; nobody writes to it any more
	stores  stores   // of the epochs that are over
	updates *monitor.UpdateStats

	// An ephemeral replica has these nowhere else.
	memory *snapshot.Memory // its checkpoints
	last   host.Ended       // how the epoch has ended
}

// Leave ends the replica's part in its epoch, which is over, and returns what goes on in the next one.
func (n *Node) Leave() (*Heir, error) {
	n.leaving.Store(true)
	err := n.end(nil)
	return &Heir{
		records: n.records, replies: n.replies, deliver: n.deliver, journal: n.journal, updates: n.updates,
		memory: n.memory, last: host.Ended{Epoch: n.epoch, Ending: n.Ending()},
		stores: append(n.formerStores, n.checkpoints),
	}, err
}

// SawEnd reports whether the epoch has ended with this replica, and its end had not begun before the replica started.
func (n *Node) SawEnd() bool {
	select {
	case <-n.over:
		return n.last.Epoch != n.epoch
	default:
		return false
	}
}

// Close ends what was to go on, because nothing does.
func (h *Heir) Close() error {
	h.records.Close()
	h.deliver.Interrupt()
	h.stores.close()
	return h.journal.close()
}

// passTo drops the references to the ended epoch, once the next node runs. That node may retain its Options, and would
// otherwise retain all of its predecessors.
func (h *Heir) passTo(n *Node) {
	if h != nil {
		h.deliver, h.journal, h.stores = n.deliver, nil, nil
	}
}

// stores are checkpoint stores whose files are open.
type stores []*checkpoints.Service

func (all stores) close() {
	for _, s := range all {
		s.Close()
	}
}

// closeFormerStores closes the stores of ended epochs as soon as the application needs no checkpoint from them.
func (n *Node) closeFormerStores() {
	if n.records.AwaitInstalled(n.stop) {
		n.formerStores.close()
		n.formerStores = nil
	}
}

// errBusy says that the application did not come to an end.
var errBusy = errors.New("the application has not returned from Deliver; its goroutine is abandoned")

// inherit takes what goes on from the epoch before, or makes it.
func (n *Node) inherit(h *Heir, q config.Queues) {
	if h == nil {
		n.updates, n.memory = monitor.NewUpdates(), snapshot.NewMemory(checkpoints.EphemeralBytes)
		n.replies = reply.New(q.ReplyBytes)
		n.records = delivery.NewRecords(n.cfg.Node.ID, n.epoch, q.WatchBytes, q.DeliverBytes)
		return
	}
	n.replies, n.records, n.former = h.replies, h.records, h.journal
	n.updates, n.memory, n.last, n.formerStores = h.updates, h.memory, h.last, h.stores
	n.records.Enter(n.cfg.Node.ID, n.epoch)
}
