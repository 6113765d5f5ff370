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
	sufficient := Ample(c)
	if Paces(n) {
		sufficient = Sufficient(c)
	}
	load := underAttack(c, Usable(c, u, n), sufficient)
	if n.RateBits > 0 && n.RateBits < min(u, Ample(c)).PacedBits() {
		load.Bytes = load.Bytes * linkLoad / 100
	}
	return load
}

// BaseRate returns bound.Settings.BaseRate: the origin rate that FitUnpaced selects for a replica's uplink. It is 0
// if that uplink is unknown, or if the cluster's requests are not fitted to it.
func BaseRate(c config.Cluster, n config.Network) int {
	u := Uplink(n.UplinkBits * 100 / pacedShare / 8)
	if u == 0 {
		u = impliedUplink(c)
	}
	l := FitUnpaced(c, u)
	if u == 0 || !wideArea(c) || l.RequestBytes != c.Limits.RequestBytes {
		return 0
	}
	return l.OriginRate
}

// impliedUplink returns the uplink, in whole Mbit/s, for which Fit selects the cluster's origin rate. It is 0 if there
// is none, or if FitUnpaced selects the same rate for another uplink.
func impliedUplink(c config.Cluster) Uplink {
	paced, unpaced := Uplink(Sufficient(c).Mbits())*Mbit, Uplink(Ample(c).Mbits())*Mbit
	if rate := c.Limits.OriginRate; Fit(c, paced).OriginRate != rate || FitUnpaced(c, unpaced).OriginRate == rate {
		return 0
	}
	return paced
}

// UnpacedRate returns the origin rate to change to if the cluster's rate relies on pacing that a replica with the given
// settings lacks. Otherwise, it returns 0.
func UnpacedRate(c config.Cluster, n config.Network) int {
	if rate := BaseRate(c, n); !Paces(n) && rate < c.Rates().Origin {
		return rate
	}
	return 0
}

// Assured returns the load that a replica always admits: the highest that is published for its settings. A rate that
// relies on pacing does not lower it.
func Assured(c config.Cluster, n config.Network) Load {
	if rate := UnpacedRate(c, n); rate != 0 {
		c.Limits.OriginRate = rate
	}
	return Paced(c, Ample(c), n)
}
