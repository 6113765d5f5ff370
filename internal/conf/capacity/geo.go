package capacity

import (
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/widearea"
)

// The preset geo of prime init and prime join is the preset wan, with more and larger proposals if the uplink can carry
// them. It exists only in those commands: the files have the values, so that release 1.7.0 can read them.

const (
	slowProposalRate = 17 // of the preset wan
	fastProposalRate = 50 // from SlowestLAN on; its interval is still a wide-area timer
	inlinedShare     = 20 // percent of the leader's uplink that full proposals take
	mostInlined      = 128 * kib
)

// FitGeo returns the limits of the preset geo, for a cluster whose replicas all pace their uplinks. Like those of Fit,
// they must not change after their release.
func FitGeo(c config.Cluster, u Uplink) config.Limits {
	c.Limits.ProposalRate, c.Limits.NamedBytes = slowProposalRate, config.WANNamedBytes
	if peers(c) < LargestSimulated {
		if u >= SlowestLAN {
			c.Limits.ProposalRate = fastProposalRate
		}
		c.Limits.NamedBytes = NamedBytes(c, u)
	}
	return Fit(c, u)
}

// NamedBytes returns the highest limits.named_bytes that leaves room for an attack at a wide-area cluster's rate of
// proposals. Byzantine origins can keep every proposal that full.
func NamedBytes(c config.Cluster, u Uplink) int {
	inlined := linkRate(c, u) / 100 * inlinedShare / max(1, c.Rates().Proposals)
	return min(max(inlined/kib*kib, config.WANNamedBytes), mostInlined)
}

// TuneGeo gives a replica the timers and queues of the preset geo that go with a cluster's limits.
func TuneGeo(n *config.Node, c config.Cluster) {
	wide := widearea.Limits(c.Limits.ProposalRate, 0) // a new cluster may not have its protocol version yet
	wan, t := config.WAN(), &n.Timing
	t.Propose, t.Request, t.Ack, t.Summary = wan.Timing.Propose, wan.Timing.Request, wan.Timing.Ack, wan.Timing.Summary
	if wide && c.Limits.ProposalRate >= fastProposalRate {
		t.Propose = time.Second / fastProposalRate
		t.Request, t.Ack, t.Summary = t.Propose/2, t.Propose/2, t.Propose/2
	}
	n.Queues.RequestBytes = wan.Queues.RequestBytes
	if wide { // a replica inlines at most half of this
		n.Queues.RequestBytes = max(n.Queues.RequestBytes, 2*min(c.Limits.NamedBytes, mostInlined))
	}
}
