package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/ops/clusterdir"
)

// warnUnpaced explains why --uplink-mbit does not write network.uplink_bits together with --rules: every protocol
// version is also that of a release that rejects the key.
func (f clusterFlags) warnUnpaced(w io.Writer) {
	if u, _ := f.uplink(); u != 0 && f.Rules != nil {
		fmt.Fprintf(w, "warning: with --rules, node.toml does not pace the uplink, so that older releases can read it; "+
			"at replicas of 1.7.0 or later, set network.uplink_bits = %d\n", u.PacedBits())
	}
}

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
			need.Mbits(), fitCommand(cluster, u)))
	}
	return nil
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
		set = fmt.Sprintf("set network.uplink_bits = %d", u.PacedBits())
	}
	needed := cmp.Or(u, capacity.Ample(c))
	switch {
	case n.Overlay != "" && n.UplinkBits != 0:
		return "network.uplink_bits paces only direct links; set rate_bits for the overlay's links in the topology"
	case n.Overlay != "" && !n.Direct:
		return ""
	case n.RateBits != 0 && n.RateBits < needed.PacedBits():
		return "network.rate_bits lowers the load under attack; if the links share an uplink, remove it and " + set
	case n.UplinkBits == 0 && (u != 0 || node.Preset == config.PresetWAN):
		return "behind a router, the latency bound needs a paced uplink; " + set
	case n.UplinkBits != 0 && n.UplinkBits < needed.PacedBits():
		return fmt.Sprintf("network.uplink_bits is too low to use %d Mbit/s; %s", needed.Mbits(), set)
	case u != 0 && n.UplinkBits > u.PacedBits():
		return fmt.Sprintf("network.uplink_bits is too high for %d Mbit/s; unless that replica's uplink is faster, %s",
			u.Mbits(), set)
	}
	return ""
}
