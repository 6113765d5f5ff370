package capacity

import "github.com/primebft/prime/config"

// LargestSimulated is the most replicas for which a load under attack is published.
const LargestSimulated = 7

// Checked reports whether the wide-area check (docs/internals/wide-area.md) attacks whole replicas with this size,
// these rate limits and this uplink. All other loads are estimates.
func Checked(c config.Cluster, u Uplink) bool {
	installed := config.Cluster{F: c.F, K: c.K, Rules: config.NewestRules, Limits: config.PresetWAN.Limits(peers(c) + 1)}
	installed.Limits = Fit(installed, u)
	got, want := c.Limits, installed.Limits
	return c.F > 0 && peers(c) < LargestSimulated && (u == 10*Mbit || u == 50*Mbit) &&
		c.Rules == installed.Rules && c.Rates() == installed.Rates() &&
		got.NamedBytes == want.NamedBytes && got.RequestBytes == want.RequestBytes && got.Recon == want.Recon
}
