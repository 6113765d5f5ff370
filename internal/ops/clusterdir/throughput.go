package clusterdir

import (
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sys/figures"
)

// Throughput describes in one line the throughput that a cluster's rates allow.
func Throughput(c config.Cluster) string {
	const payload = 300
	r := c.Rates()
	if r == (config.Rates{}) {
		return fmt.Sprintf("rules %d has no rate limits", max(c.Rules, config.ReleaseRules))
	}
	updates := float64(r.Origin / wire.UpdateCharge(payload, c.Auth == config.AuthClient))
	return fmt.Sprintf("rate limits: %s/s through each replica, or %s updates/s of %d bytes (limits.origin_rate), "+
		"and %s proposals/s (limits.proposal_rate); adjust them to your links with prime change",
		figures.Bytes(r.Origin), figures.Thousands(updates), payload, figures.Thousands(float64(r.Proposals)))
}
