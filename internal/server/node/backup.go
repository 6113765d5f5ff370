package node

import (
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// A backup is a stable checkpoint, and a new cluster begins with one as survivors do (docs/adr/0051-backups.md).

// Snapshots reports whether the replica's checkpoints have the state of its application.
// Until a separate process has attached, the one that ran here before counts.
func (n *Node) Snapshots() bool {
	if kind := n.deliver.Kind(); kind != "" {
		return kind == delivery.WithSnapshots
	}
	n.usage.mu.Lock()
	defer n.usage.mu.Unlock()
	return n.usage.used.Way == app.EnginesWay.String()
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
