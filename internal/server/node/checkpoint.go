package node

import (
	"fmt"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/state/transfer"
)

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

// CheckLastCheckpoint returns an error if the replica keeps no state for the checkpoint that begins the next epoch.
func (n *Node) CheckLastCheckpoint(a app.Application) error {
	if !n.durable() && !delivery.Outlives(a, n.cfg.Cluster.ApplicationVersion) {
		return fmt.Errorf("r%d cannot write the last checkpoint of an epoch: it is ephemeral, so it keeps no records, and "+
			"its application has no snapshots; reconfigure the cluster with --absent r%d, and the replica will follow",
			n.self, n.self)
	}
	return nil
}

// Snapshots reports whether the replica's checkpoints have the state of its application.
// Until a separate process has attached, the one that ran here before counts.
func (n *Node) Snapshots() bool {
	u := n.usage
	if kind := n.deliver.Kind(); kind != "" {
		return kind == delivery.WithSnapshots
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.used.Way == app.EnginesWay.String()
}

// Attestation is what the replica can sign of the checkpoint of an ordinal; false if it has none that is stable.
func (n *Node) Attestation(ordinal uint64) (a reconfig.Attestation, ok bool) {
	// Checkpoints of other epochs have other forms. The last one of this epoch has that of the next.
	cut := n.Ending().Cut
	if n.Silent() || n.Restoring() || cut != 0 && ordinal >= cut {
		return a, false
	}
	return n.checkpoints.Attestation(ordinal)
}

// IsCheckpointRequest reports whether the cluster treats a payload as a checkpoint request.
func (n *Node) IsCheckpointRequest(payload []byte) bool { return n.shared.IsCheckpointRequest(payload) }

// MayRequestCheckpoint reports whether the replica should submit host.CheckpointRequest now for a reader that waits for
// a newer checkpoint. If so, it counts the request as made.
func (n *Node) MayRequestCheckpoint() bool {
	if !n.IsCheckpointRequest([]byte(host.CheckpointRequest)) || !n.Snapshots() || n.State() != StateRunning {
		return false
	}
	applied, _ := n.Applied()
	if a := n.deliver.Standing(); a.Withheld { // a new checkpoint may end the dispute
		applied = a.Ordinal
	}
	return n.checkpoints.MayRequest(applied)
}
