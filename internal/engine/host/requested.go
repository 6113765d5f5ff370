package host

import (
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/wire"
)

// CheckpointRequest is the payload of an update with which a replica makes a checkpoint due, so that a backup need not
// wait for one (docs/adr/0051-backups.md). It has that effect only under a replica's key, and is left out of the stream
// under any key. Without feature.RequestedCheckpoints it is an ordinary payload.
const CheckpointRequest = "prime: checkpoint request, version 1"

// Reserved reports whether the replicas use a payload for themselves, so that it may not reach the application.
func Reserved(payload []byte) bool {
	return string(payload) == CheckpointRequest || string(payload) == Filler
}

// requesters is the set of keys that can request a checkpoint; nil if the cluster has no checkpoints on request.
type requesters map[wire.ClientID]bool

func requestersOf(c config.Cluster) requesters {
	if !feature.RequestedCheckpoints.In(c.Rules) || c.Limits.CheckpointOrdinals == 0 && c.Limits.CheckpointBytes == 0 {
		return nil
	}
	keys := make(requesters, len(c.Replicas))
	for _, r := range c.Replicas {
		keys[wire.ClientID(r.Permanent())] = true
	}
	return keys
}

// reserves reports whether a payload is that of a checkpoint request.
func (keys requesters) reserves(payload []byte) bool {
	return keys != nil && string(payload) == CheckpointRequest
}

// requests reports whether an update requests a checkpoint.
func (keys requesters) requests(u *wire.Update) bool {
	return keys.reserves(u.Payload) && keys[u.Client]
}

// IsCheckpointRequest reports whether the cluster treats a payload as a checkpoint request.
func (s *Shared) IsCheckpointRequest(payload []byte) bool { return s.requesters.reserves(payload) }

// dropRequests takes checkpoint requests out of an ordinal.
func (h *Host) dropRequests(d *effect.Delivery) {
	if h.cfg.Requesters == nil {
		return
	}
	kept := 0
	for k := range d.Updates {
		u := &d.Updates[k]
		if !h.cfg.Requesters.reserves(u.Payload) {
			d.Updates[kept], d.Origins[kept] = *u, d.Origins[k]
			kept++
			continue
		}
		d.Dropped = append(d.Dropped, effect.Refusal{Client: u.Client, Seq: u.Seq, Why: effect.Silent})
	}
	if kept < len(d.Updates) {
		clear(d.Updates[kept:])
		d.Updates, d.Origins, d.Packs = d.Updates[:kept], d.Origins[:kept], nil
	}
}
