package replica

import (
	"cmp"
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/health"
)

// endLooks is at how many looks in a row an epoch has had its last ordinal when its end is overdue.
const endLooks = 2

// endWatch notices an epoch that has its last ordinal and does not end. The replica executes nothing in that time.
type endWatch struct {
	epoch uint32
	looks int
}

// look reports an overdue end in the replica's status. A replica with a transport of the program stops if it has not
// learned the change by then: it may be unable to reach its peers' client ports. If it knows the change it stays,
// because the others may need its vote for the last checkpoint.
func (w *endWatch) look(r *Replica, t *epochRuntime) {
	if w.looks++; w.epoch != t.cfg.Cluster.Epoch || t.node.Ending().Cut == 0 || t.node.Restoring() {
		w.epoch, w.looks = t.cfg.Cluster.Epoch, 0
	}
	warning := ""
	switch epoch := t.cfg.Cluster.Epoch; {
	case w.looks < endLooks:
	case r.opening.Transport != nil && r.changes.Find(t.node.Ending().Change) == nil:
		remedy := "where it reaches its peers' client ports or without WithTransport"
		if t.cfg.Node.Storage.Mode != config.StorageDurable {
			remedy = "as a durable replica and without WithTransport, so that it gets a new key"
		}
		t.abort(fmt.Errorf("%w: the cluster has decided to end epoch %d, but %s; open the replica again in epoch %d, %s",
			ErrEpochEnded, epoch, r.endLacks(t), epoch, remedy))
	case !t.node.Over(): // from then on the replica's state says what it waits for
		warning = fmt.Sprintf("epoch %d has its last ordinal, and nothing is executed until it ends: %s", epoch,
			r.endLacks(t))
	}
	r.opening.note(health.EpochEnd, warning)
}

// endLacks says what the end of an epoch waits for.
func (r *Replica) endLacks(t *epochRuntime) string {
	cannot := cmp.Or(t.node.CheckLastCheckpoint(r.app), t.node.CheckApplication(), t.node.Checkpoints().LastError())
	switch {
	case r.changes.Find(t.node.Ending().Change) == nil:
		return "no peer that this replica can query has supplied the change"
	case t.node.HasLast():
		return "fewer than a quorum of replicas have the last checkpoint"
	case cannot != nil:
		return fmt.Sprintf("this replica cannot make the last checkpoint and has not fetched it (%v)", cannot)
	}
	return "this replica has not written the last checkpoint yet"
}
