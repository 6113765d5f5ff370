package capacity

import "github.com/primebft/prime/config"

// LargestSimulated is the most replicas for which a load under attack is published.
const LargestSimulated = 7

// Checked reports whether the wide-area check (docs/internals/wide-area.md) attacks whole replicas with this size,
// these limits, signed updates and this uplink. All other loads are estimates.
func Checked(c config.Cluster, u Uplink) bool {
	installed := config.Cluster{F: c.F, K: c.K, Rules: config.NewestRules, Limits: config.PresetWAN.Limits(peers(c) + 1)}
	tested := u == 10*Mbit || u == 50*Mbit || u == 100*Mbit || u == 1000*Mbit
	return c.F > 0 && peers(c) < LargestSimulated && tested && c.Rules == installed.Rules &&
		c.Auth == config.AuthClient && c.Proof != config.ProofBLS && c.Limits == FitGeo(installed, u)
}

// CheckedNode reports whether a replica has the timers, links and queues that the wide-area check uses on this uplink.
func CheckedNode(n config.Node, c config.Cluster, u Uplink) bool {
	want := config.WAN()
	TuneGeo(&want, c)
	want.Network.UplinkBits = u.PacedBits()
	return n.Timing == want.Timing && n.Suspect == want.Suspect && n.Network == want.Network && n.Queues == want.Queues
}
