package worker

import (
	"log/slog"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/mesh"
)

// NewMesh returns a worker's transport, which connects as its replica would.
func NewMesh(cfg config.Config, maxFrame int) (*mesh.Mesh, error) {
	c := &cfg.Cluster
	o := mesh.Options{
		Self: cfg.Node.ID, ClusterID: c.ID, ConfigDigest: c.Digest(), Epoch: c.Epoch, Key: cfg.Key,
		Listen: c.Replicas[cfg.Node.ID-1].PeerAddress, Network: cfg.Node.Network,
		MaxFrame: func(transport.Class) int { return maxFrame },
		Logger:   slog.New(slog.DiscardHandler), // workers start and stop in any order, so failed dials are expected
	}
	for _, r := range c.Replicas {
		o.Peers = append(o.Peers, mesh.Peer{ID: r.ID, Address: r.PeerAddress, PublicKey: r.PublicKey})
	}
	return mesh.New(o)
}

// AwaitPeers waits until so many peers are connected. It returns false if it can receive from stop first.
func AwaitPeers[T any](m *mesh.Mesh, peers int, stop <-chan T) bool {
	for {
		up := 0
		for _, p := range m.Peers() {
			if p.Connected {
				up++
			}
		}
		if up == peers {
			return true
		}
		select {
		case <-time.After(5 * time.Millisecond):
		case <-stop:
			return false
		}
	}
}
