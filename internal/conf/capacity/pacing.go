package capacity

import "github.com/primebft/prime/config"

// Shares in percent, for replicas that set network.rate_bits.
const (
	linkShare = 90 // the least rate_bits that counts as using a link
	linkLoad  = 50 // the load, of that with a shared uplink; a victim of withholding cannot use other peers' shares
)

// Usable returns how much of an uplink a replica with the given settings can use.
func Usable(c config.Cluster, u Uplink, n config.Network) Uplink {
	limit := func(bits, share int64) {
		if bits > 0 {
			u = min(u, Uplink(bits*100/share/8))
		}
	}
	limit(n.UplinkBits, pacedShare)
	limit(n.RateBits*int64(peers(c)), linkShare)
	return u
}

// Paces reports whether a replica with the given settings paces its uplink, and lets any peer use all of it.
func Paces(n config.Network) bool {
	return n.Overlay == "" && n.UplinkBits > 0 && (n.RateBits == 0 || n.RateBits >= n.UplinkBits)
}

// Paced is UnderAttack for replicas with the given settings.
func Paced(c config.Cluster, u Uplink, n config.Network) Load {
	safeShare := fittedRate
	if Paces(n) {
		safeShare = pacedRate(c)
	}
	load := underAttack(c, Usable(c, u, n), safeShare)
	if n.RateBits > 0 && n.RateBits < min(u, Ample(c)).PacedBits() {
		load.Bytes = load.Bytes * linkLoad / 100
	}
	return load
}

// Pacing says whether a replica paces its uplink.
type Pacing int

// The kinds of Pacing.
const (
	Unset    Pacing = iota // network.uplink_bits is not set, so the uplink is unknown
	Bypassed               // it is set, but an overlay or network.rate_bits decides the rates
	Shared                 // see Paces
)

// Assessment is what follows for one replica from the cluster's limits and its own network settings.
type Assessment struct {
	Pacing Pacing
	// BaseRate is bound.Settings.BaseRate: the origin rate that FitUnpaced selects for the replica's uplink, or for the
	// slowest sufficient one if that is unknown. It is 0 unless the limits are fitted to uplinks between sites.
	BaseRate int
	// NeedsPacing reports that the origin rate exceeds BaseRate, and the replica lacks the pacing that allows this.
	NeedsPacing bool
	// Assured is the load that the replica always admits: the highest that is published for its settings.
	Assured Load
}

// Assess evaluates a replica's settings.
func Assess(c config.Cluster, n config.Network) (a Assessment) {
	u := UplinkOf(n)
	switch {
	case Paces(n):
		a.Pacing = Shared
	case u != 0:
		a.Pacing = Bypassed
	default:
		u = max(Reference, Uplink(Sufficient(c).Mbits())*Mbit)
	}
	if WideArea(c) && fittedRequests(c, u) {
		a.BaseRate = FitUnpaced(c, u).OriginRate
		a.NeedsPacing = a.Pacing != Shared && a.BaseRate < c.Rates().Origin && pacedRate(c) > fittedRate
	}
	if a.NeedsPacing && a.Pacing == Bypassed { // a rate that relies on pacing does not lower the load
		c.Limits.OriginRate = a.BaseRate
	}
	a.Assured = Paced(c, Ample(c), n)
	return a
}

// UplinkOf returns the uplink for which network.uplink_bits is set, or 0.
func UplinkOf(n config.Network) Uplink { return Uplink(n.UplinkBits * 100 / pacedShare / 8) }

// fittedRequests reports whether limits.request_bytes is near the two updates that Fit allows on slow uplinks, and not
// near the default of four. With the default, the published load is so low that it does not rely on pacing.
func fittedRequests(c config.Cluster, u Uplink) bool {
	return FitUnpaced(c, u).OriginRate >= slowRate ||
		c.Limits.RequestBytes < 3*max(c.Limits.UpdateBytes, config.DefaultLimits().UpdateBytes)
}
