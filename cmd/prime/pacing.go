package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/proto/widearea"
)

// checkRunningRates refuses an uplink that is too slow for the rate limits of the running cluster.
func (c *joinCmd) checkRunningRates() error {
	u, err := c.uplink()
	if u == 0 || c.Running == "" {
		return err
	}
	cluster, err := c.running()
	if err != nil {
		return usageError(fmt.Errorf("--uplink-mbit: cannot read the running cluster's rate limits: %s", err.Error()))
	}
	if need := capacity.Required(cluster); u < need {
		return usageError(fmt.Errorf("--uplink-mbit: the running cluster's rate limits need %d Mbit/s; first run %s",
			need.Mbits(), changeCommand(cluster, capacity.FitUnpaced(cluster, u))))
	}
	return nil
}

// warnRunningRates warns if the running cluster's rates may rely on more than the new replica's uplink provides.
func (c *joinCmd) warnRunningRates(w io.Writer, cluster config.Cluster) {
	u, _ := c.uplink() // checkRunningRates has checked it
	need := capacity.Sufficient(cluster)
	fitted := capacity.Fit(cluster, need).RequestBytes == cluster.Limits.RequestBytes
	switch {
	case c.Running == "":
	case u == 0 && fitted && need < capacity.Ample(cluster):
		fmt.Fprintln(w, "warning: without --uplink-mbit, this replica does not pace its uplink, which the latency bound "+
			"needs between sites; set network.uplink_bits in node.toml to 95 % of the uplink")
	case u != 0 && u < need:
		fmt.Fprintf(w, "warning: the cluster's rate limits leave little room for an attack on uplinks below %d Mbit/s; "+
			"prime config check --uplink-mbit %d prints better ones\n", need.Mbits(), u.Mbits())
	}
}

// pacing is the send rates of the replicas in a directory.
type pacing struct {
	nodes  []config.Node
	lowest config.Network // the lowest RateBits and UplinkBits that a replica sets
}

func readPacing(dir string) (p pacing) {
	lower := func(a, b int64) int64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }
	for _, member := range clusterdir.Members(dir) {
		cfg, err := config.Load(member)
		if err != nil { // checkDirectory reports it
			continue
		}
		p.nodes = append(p.nodes, cfg.Node)
		p.lowest.RateBits = lower(p.lowest.RateBits, cfg.Node.Network.RateBits)
		p.lowest.UplinkBits = lower(p.lowest.UplinkBits, cfg.Node.Network.UplinkBits)
	}
	return p
}

// all reports whether the directory has replicas, and all of them meet a condition.
func (p pacing) all(meets func(config.Node) bool) bool {
	return len(p.nodes) > 0 && !slices.ContainsFunc(p.nodes, func(n config.Node) bool { return !meets(n) })
}

// paced reports whether the directory's replicas pace their uplinks.
func (p pacing) paced() bool {
	return p.all(func(n config.Node) bool { return capacity.Paces(n.Network) })
}

// pacedFor also requires that the slowest of them is paced for the given uplink.
func (p pacing) pacedFor(u capacity.Uplink) bool {
	return p.paced() && p.lowest.UplinkBits == u.PacedBits()
}

// advise prints each piece of advice once, with the replicas that it applies to.
func (p pacing) advise(w io.Writer, c config.Cluster, u capacity.Uplink) {
	var notes []string
	replicas := map[string][]string{}
	for _, node := range p.nodes {
		note := pacingAdvice(c, u, node)
		if note != "" && replicas[note] == nil {
			notes = append(notes, note)
		}
		replicas[note] = append(replicas[note], fmt.Sprintf("r%d", node.ID))
	}
	for _, note := range notes {
		fmt.Fprintf(w, "note for node.toml of %s: %s\n", strings.Join(replicas[note], ", "), note)
	}
}

// pacingAdvice returns how a replica's send rates should change, or "". The uplink is 0 if it is unknown.
func pacingAdvice(c config.Cluster, u capacity.Uplink, node config.Node) string {
	n, set := node.Network, "set network.uplink_bits to 95 % of the uplink"
	if u != 0 {
		set = fmt.Sprintf("set uplink_bits = %d under [network]", u.PacedBits())
	}
	needed := cmp.Or(u, capacity.Sufficient(c))
	known := n
	known.UplinkBits = cmp.Or(n.UplinkBits, u.PacedBits())
	switch a := capacity.Assess(c, known); {
	case n.Overlay != "" && a.NeedsPacing && a.Pacing == capacity.Unset:
		return "limits.origin_rate may be too high for an overlay; repeat this check with --uplink-mbit"
	case n.Overlay != "" && a.NeedsPacing:
		return fmt.Sprintf("limits.origin_rate is too high for an overlay, which network.uplink_bits does not pace; "+
			"run prime change limits.origin_rate=%dKiB", a.BaseRate>>10)
	case n.Overlay != "" && n.UplinkBits != 0:
		return "network.uplink_bits paces only direct links; set rate_bits for the overlay's links in the topology"
	case n.Overlay != "" && !n.Direct:
		return ""
	case n.RateBits != 0 && n.RateBits < needed.PacedBits():
		return "network.rate_bits lowers the load under attack; if the links share an uplink, remove it and " + set
	case n.UplinkBits == 0 && (u != 0 || widearea.Timers(node.Timing.Propose)):
		return "behind a router, the latency bound needs a paced uplink; " + set
	case n.UplinkBits != 0 && n.UplinkBits < needed.PacedBits():
		return fmt.Sprintf("network.uplink_bits is too low to use %d Mbit/s; %s", needed.Mbits(), set)
	case u != 0 && n.UplinkBits > u.PacedBits():
		return fmt.Sprintf("network.uplink_bits is too high for %d Mbit/s; unless that replica's uplink is faster, %s",
			u.Mbits(), set)
	}
	return ""
}
