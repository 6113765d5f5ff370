package driver

import "github.com/primebft/prime/config"

// DefaultSeed reports whether a seed simulates the default configuration. Every fifth seed draws other settings
// instead. The choice uses no random stream, so it does not affect the seed's network, faults or workload.
func DefaultSeed(seed uint64) bool { return seed%5 != 0 }

// IsDefault reports whether a cluster has the configuration that prime init writes: the newest protocol version, listed
// clients that sign, and durable replicas.
func IsDefault(c config.Cluster, durable bool) bool {
	return c.Rules == config.NewestRules && c.IsSecure() && durable
}
