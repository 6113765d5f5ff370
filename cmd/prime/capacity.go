package main

import (
	"fmt"
	"io"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sys/figures"
)

// printCapacity prints the load that fits under attack, and how to get better rates. The uplink is 0 if it is unknown.
func (p pacing) printCapacity(w io.Writer, c config.Cluster, u capacity.Uplink) {
	switch {
	case c.Rates() == config.Rates{}:
	case len(c.Replicas) > capacity.LargestSimulated:
		fmt.Fprintf(w, "the load under attack is unknown for more than %d replicas; the rate limits need uplinks of an "+
			"estimated %d Mbit/s\n", capacity.LargestSimulated, capacity.Estimated(c).Mbits())
		if u != 0 && p.fit(c, u) != c.Limits {
			fmt.Fprintf(w, "note: to fit them to %d Mbit/s, run %s\n", u.Mbits(), changeCommand(c, p.fit(c, u)))
		}
	default:
		p.printLoads(w, c, u)
		if note := p.rateAdvice(c, u); note != "" && p.geoSteps(c, u) == nil {
			fmt.Fprintln(w, "note:", note)
		}
	}
}

// printLoads prints the load on the uplink or, if that is 0, on the slowest one and on the fastest one that helps.
func (p pacing) printLoads(w io.Writer, c config.Cluster, u capacity.Uplink) {
	line := func(u capacity.Uplink) { fmt.Fprintf(w, "  on uplinks of %d Mbit/s: %s\n", u.Mbits(), p.load(c, u)) }
	fmt.Fprintln(w, "load through each replica under attack:")
	if u == 0 {
		if slow := capacity.Required(c); slow.Mbits() < p.assumedUplink(c).Mbits() {
			line(slow)
		}
		line(p.assumedUplink(c))
		return
	}
	line(u)
	fitted := c
	fitted.Limits = p.fit(c, u)
	if p.underAttack(fitted, u).Bytes > p.underAttack(c, u).Bytes {
		fmt.Fprintf(w, "  after %s: %s\n", changeCommand(c, fitted.Limits), p.load(fitted, u))
	}
}

// assumedUplink returns the fastest uplink that raises the load under attack.
func (p pacing) assumedUplink(c config.Cluster) capacity.Uplink {
	if !p.paced() {
		return capacity.Ample(c)
	}
	return max(capacity.Sufficient(c), capacity.Usable(c, capacity.Ample(c), p.lowest))
}

// underAttack returns the lowest load of the directory's replicas. Without any, it assumes paced uplinks.
func (p pacing) underAttack(c config.Cluster, u capacity.Uplink) capacity.Load {
	load := capacity.UnderAttack(c, u)
	for _, node := range p.nodes {
		own := capacity.Paced(c, capacity.Usable(c, u, p.lowest), node.Network)
		load = capacity.Load{Bytes: min(load.Bytes, own.Bytes), Updates: min(load.Updates, own.Updates)}
	}
	return load
}

// load describes the load under attack, and whether it has been tested.
func (p pacing) load(c config.Cluster, u capacity.Uplink) string {
	const payload = 300
	load, basis := p.underAttack(c, u), "estimate"
	if load.Bytes == 0 {
		return "none, because the send rates in node.toml are too low for the cluster's rate limits"
	}
	installed := func(n config.Node) bool { return capacity.CheckedNode(n, c, u) }
	if capacity.Checked(c, u) && p.all(installed) {
		basis = "tested at 90 %: the latency bound holds"
	}
	if len(p.nodes) < len(c.Replicas) && u >= capacity.Sufficient(c) && u < capacity.Ample(c) &&
		(p.paced() || len(p.nodes) == 0) {
		basis += ", if every replica paces its uplink"
	}
	updates := min(load.Updates, load.Bytes/wire.UpdateCharge(payload, c.Auth == config.AuthClient))
	return fmt.Sprintf("%s/s, or %s updates/s of %d bytes (%s)", figures.Bytes(load.Bytes),
		figures.Thousands(float64(updates)), payload, basis)
}

// fit returns the limits for the uplink. They rely on pacing only if the directory shows it for the whole cluster.
func (p pacing) fit(c config.Cluster, u capacity.Uplink) config.Limits {
	if len(p.nodes) >= len(c.Replicas) && p.pacedFor(u) {
		return capacity.Fit(c, u)
	}
	return capacity.FitUnpaced(c, u)
}

// rateAdvice returns the next step towards the higher origin rate of paced uplinks, or "".
func (p pacing) rateAdvice(c config.Cluster, u capacity.Uplink) string {
	const higher = "paced uplinks allow more throughput; "
	uplink := u
	if u == 0 {
		uplink = p.assumedUplink(c)
	}
	l := capacity.Fit(c, uplink)
	overlay := len(p.nodes) > 0 && !p.all(func(n config.Node) bool { return n.Network.Overlay == "" })
	switch {
	case overlay || l.OriginRate <= max(c.Rates().Origin, capacity.FitUnpaced(c, uplink).OriginRate):
		return ""
	case u == 0:
		return "paced uplinks may allow more throughput; repeat this check with --uplink-mbit"
	case !p.pacedFor(u):
		return higher + fmt.Sprintf("set uplink_bits = %d under [network] at every replica, restart them one at a "+
			"time, and repeat this check on their directories", u.PacedBits())
	case len(p.nodes) < len(c.Replicas):
		return higher + "once the other replicas also run with network.uplink_bits, run " + changeCommand(c, l)
	}
	return higher + "once every replica has been started with its network.uplink_bits, run " + changeCommand(c, l)
}
