package latency

import (
	"cmp"
	"crypto/ed25519"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/sim/attack/shape"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// loadKind selects a cluster's rate limits and its load.
type loadKind string

const (
	lightLoad    loadKind = "light load" // with the default rates; most updates take the fast path
	defaultRates loadKind = "published load of the default rates"
	fittedRates  loadKind = "published load of --uplink-mbit"
)

// newCluster returns the cluster that prime init creates for the plan. Unless the load is light, it sets the plan's
// uplink and load to those that prime config check reports for that cluster.
func (p *plan) newCluster() (config.Cluster, []ed25519.PrivateKey) {
	c, keys := driver.NewCluster(p.group, config.NewestRules, p.node.Preset.Limits(p.group.N()), false)
	for id := range p.group.All().All() {
		if p.secure {
			c.Secure(kernel.ClientID(id.Index()), shape.Client(id))
		}
	}
	if p.load == lightLoad {
		return c, keys
	}
	p.links.Uplink = cmp.Or(p.links.Uplink, p.links.Link.Rate) // one interface carries the traffic to all peers
	uplink := capacity.Required(c)
	if p.load == fittedRates {
		uplink = capacity.Uplink(p.links.Uplink.Bits / 8)
		c.Limits, p.node.Network.UplinkBits = capacity.Fit(c, uplink), uplink.PacedBits()
	}
	p.links.Uplink.Bits = 8 * int64(uplink)
	p.setLoad(capacity.UnderAttack(c, uplink), c.Limits.UpdateBytes)
	return c, keys
}
