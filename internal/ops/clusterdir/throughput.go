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
	updates := min(r.Updates, r.Origin/wire.UpdateCharge(payload, c.Auth == config.AuthClient))
	return fmt.Sprintf("rate limits allow %s/s through each replica, or an estimated %s updates/s of %d bytes, and "+
		"also pace state transfer; to adjust them, change limits.origin_rate and limits.update_rate",
		figures.Bytes(r.Origin), figures.Thousands(float64(updates)), payload)
}
