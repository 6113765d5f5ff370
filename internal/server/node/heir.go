package node

import (
	"errors"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/sys/dirlock"
)

// Heir is what goes on in the next epoch while the process does: the folder stays locked, and neither the application
// nor anybody who watches the stream or waits for a result notices the change.
type Heir struct {
	folder  *dirlock.Folder
	records *delivery.Records
	replies *reply.Store
	deliver *delivery.Deliverer
	journal *journal // of the epoch that is over; nobody writes to it any more
	stores  stores   // of the epochs that are over
	updates *monitor.UpdateStats
	doubt   bool // the replica may have forgotten what it signed, also in later epochs
	// late says that the replica has not seen a rules 1 epoch end in this run. No peer could check its directory there,
	// and the directory may be from before it signed in the next epoch.
	late bool
	// restored says, with late or doubt, that this run began in a directory that was a copy or had only keys, and that
	// no peers have checked it since.
	restored bool

	// An ephemeral replica has these nowhere else.
	memory *snapshot.Memory // its checkpoints
	last   host.Ended       // how the epoch has ended
}

// Leave ends the replica's part in its epoch, which is over, and returns what goes on in the next one.
func (n *Node) Leave() (*Heir, error) {
	n.leaving.Store(true)
	err := n.end(nil)
	return &Heir{
		folder: n.folder, records: n.records, replies: n.replies, deliver: n.deliver, journal: n.journal, updates: n.updates,
		doubt: n.Uncertain() && !n.silent, memory: n.memory, last: host.Ended{Epoch: n.epoch, Ending: n.Ending()},
		late: !feature.StateLossCheck.In(n.cfg.Cluster.Rules) && !n.silent && !n.sawEnd(), restored: n.restored,
		stores: append(n.formerStores, n.checkpoints),
	}, err
}

// sawEnd reports whether the epoch has ended with this replica, and its end had not begun before the replica started.
func (n *Node) sawEnd() bool {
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
	return errors.Join(h.journal.close(), h.folder.Release())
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
	n.folder, n.replies, n.records, n.former = h.folder, h.replies, h.records, h.journal
	n.updates, n.memory, n.last, n.formerStores = h.updates, h.memory, h.last, h.stores
	n.records.Enter(n.cfg.Node.ID, n.epoch)
}

// Write puts a file into the replica's folder whole or not at all.
func (h *Heir) Write(name string, text []byte) error { return h.folder.Write(name, text) }
