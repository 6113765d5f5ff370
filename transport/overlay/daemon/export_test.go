package daemon

import (
	"context"
	"crypto/ed25519"
	"log/slog"

	"github.com/primebft/prime/internal/net/topology"
)

// FollowAfterKnock follows a node's cluster until ctx ends, and returns the replicas that it admits then.
func FollowAfterKnock(ctx context.Context, f *topology.Folder, site []int,
	log *slog.Logger) (map[int]ed25519.PublicKey, error) {
	c, err := openCluster(f, site, log)
	if err != nil {
		return nil, err
	}
	c.knock()
	c.follow(ctx, func(map[int]ed25519.PublicKey) {})
	return c.replicas(), nil
}
