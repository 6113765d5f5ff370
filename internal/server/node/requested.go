package node

import "github.com/primebft/prime/internal/engine/host"

// IsCheckpointRequest reports whether the cluster treats a payload as a checkpoint request.
func (n *Node) IsCheckpointRequest(payload []byte) bool { return n.shared.IsCheckpointRequest(payload) }

// MayRequestCheckpoint reports whether the replica should submit host.CheckpointRequest now for a reader that waits for
// a newer checkpoint. If so, it counts the request as made.
func (n *Node) MayRequestCheckpoint() bool {
	if !n.IsCheckpointRequest([]byte(host.CheckpointRequest)) || !n.Snapshots() || n.State() != StateRunning {
		return false
	}
	applied, _ := n.Applied()
	return n.checkpoints.MayRequest(applied)
}
