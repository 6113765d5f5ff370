package node

import (
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/engine/host"
)

// restFactor is how many times the duration of its last checkpoint a replica waits before it requests another. Readers
// can therefore keep it busy with checkpoints for at most a fifth of the time.
const restFactor = 4

// requestPace limits how often a replica requests a checkpoint. The zero value allows a request.
type requestPace struct{ next time.Time }

// written notes a checkpoint, whatever has caused it and whether or not it has succeeded.
func (p *requestPace) written(begun, now time.Time) {
	p.next = now.Add(max(core.RequestPause, restFactor*now.Sub(begun)))
}

// allow reports whether the replica may request a checkpoint now, and counts the request.
func (p *requestPace) allow(now time.Time) bool {
	if now.Before(p.next) {
		return false
	}
	p.next = now.Add(core.RequestPause)
	return true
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
	c := n.checkpoints
	c.mu.Lock()
	defer c.mu.Unlock()
	return applied > c.newest.Ordinal && c.wanted == 0 && c.pace.allow(time.Now())
}
