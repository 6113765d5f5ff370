package node

import (
	"fmt"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/state/transfer"
)

// openCheckpoints opens the checkpoints of this epoch.
func (n *Node) openCheckpoints(o Options) (err error) {
	n.checkpoints, err = checkpoints.Open(checkpoints.Options{
		Config: n.cfg, Shared: n.shared, Changes: n.changes, First: n.first, Began: n.beganAfter(), Memory: n.memory,
		Trust: n.trust, Records: n.records, Transport: n.net, Troubles: o.Troubles, Log: n.log,
		Fail: n.broke, Newest: o.Newest,
		Post: func(input func(*host.Host, clock.Instant)) {
			n.loop.events.put(1, func(now clock.Instant) { input(n.loop.host, now) })
		},
	})
	if err != nil {
		return fmt.Errorf("%w: %w", ErrStorage, err)
	}
	return nil
}

// Checkpoints returns the checkpoints of this epoch.
func (n *Node) Checkpoints() *checkpoints.Service { return n.checkpoints }

// HasLast reports whether the last checkpoint of the epoch is stored here.
func (n *Node) HasLast() bool { return n.checkpoints.Has(n.Ending().Cut) }

// Began is the checkpoint with which the epoch began, if it is stored and has the application's records; or zero.
func (n *Node) Began() (t transfer.Target) {
	if n.Restoring() {
		return t
	}
	return n.checkpoints.Base()
}

// outlives reports whether the application can get its state without every record, in this epoch.
func (n *Node) outlives(a app.Application) bool {
	return delivery.Outlives(a, n.cfg.Cluster.ApplicationVersion)
}

// Outlives says, as an error, what keeps the replica from writing the checkpoint with which the next epoch begins.
func (n *Node) Outlives(a app.Application) error {
	if err := n.checkpoints.CheckRoom(); err != nil || n.outlives(a) {
		return err
	}
	if !n.durable() {
		return fmt.Errorf("r%d cannot write the last checkpoint of an epoch: it is ephemeral, so it keeps no records, and "+
			"its application has no snapshots; reconfigure the cluster with --absent r%d, and the replica will follow",
			n.self, n.self)
	}
	return nil
}
