package core

import (
	"time"

	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/wire"
)

// How much the fast path may carry (docs/spec/ordering.md, "Limits on offers").

const (
	// checkBytes is how many bytes of limits.named_bytes allow one client signature. It is part of rules 9.
	checkBytes = 512
	// checkAllowance is how much of the leader's least turnaround limit allows one. A challenge can wait for two full
	// windows, which a flooded replica with one core verifies at about a sixth of its speed.
	checkAllowance = 1200 * time.Microsecond
	// checkShare is how much of an ordinal's duration allows one after a warning. If verifying takes 100 µs, two
	// windows then still fit the usual turnaround time.
	checkShare = 250 * time.Microsecond
)

// checksIn returns how many client signatures the rules allow for so many bytes of offers.
func (c *Config) checksIn(bytes int) int {
	if !feature.WideFastPath.In(c.Rules) {
		return wire.MostChecks
	}
	return max(wire.MostChecks, bytes/checkBytes)
}

// leaderChecks returns how many client signatures a correct leader with this replica's settings now allows in its
// unordered proposals. Origins compute it too, so that they make no offers that the leader would omit.
func (r *Replica) leaderChecks() int {
	limit := r.suspect.LeastLimit()
	checks := min(r.cfg.checksIn(r.cfg.ownNamedBytes()), int(limit/checkAllowance))
	if checks > wire.MostChecks && r.suspect.Warned() {
		checks = min(checks, int(r.suspect.MeanOrdinal()/checkShare))
	}
	return max(checks, wire.MostChecks)
}

// These are part of rules 9. Replicas accept proposals by them, so they must not follow package widearea.
const (
	longWindow   = 32 << 10 // bytes to which window raises a limit
	longRate     = 100      // highest limits.proposal_rate of a cluster between sites
	longReplicas = 4        // in a larger group, full proposals would take most of the leader's uplink
)

// window returns how many bytes of offers a correct leader has in unordered proposals, if one proposal has at most so
// many. Between sites, several proposals are in flight at once.
func (c *Config) window(proposal int) int {
	betweenSites := c.Limits.ProposalRate > 0 && c.Limits.ProposalRate <= longRate
	if !feature.LongFastPath.In(c.Rules) || !betweenSites || c.Group.N() > longReplicas {
		return proposal
	}
	return max(proposal, min(4*proposal, longWindow))
}
