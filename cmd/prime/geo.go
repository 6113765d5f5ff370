package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/proto/widearea"
)

// presetGeo is the value of --preset that fits the preset wan to an uplink. No file contains this name.
const presetGeo = "geo"

// choosePreset returns the preset that node.toml names for a value of --preset.
func (f *clusterFlags) choosePreset(name string) (config.Preset, error) {
	switch f.geo = name == presetGeo; {
	case !f.geo:
		return config.Preset(name), nil
	case f.UplinkMbit == nil:
		return "", usageError(errors.New("--preset geo: its settings depend on the slowest replica's uplink; " +
			"add --uplink-mbit, such as 1000 for 1 Gbit/s"))
	}
	return config.PresetWAN, nil
}

// tune adapts a new replica's timers and queues to its cluster's limits.
func (f clusterFlags) tune(node config.Node, c config.Cluster) config.Node {
	if f.geo {
		capacity.TuneGeo(&node, c)
	}
	return node
}

// geoUplink returns the uplink for advice about the preset geo: the flag's, or else that of network.uplink_bits. It is
// 0 if both are unknown, or if the cluster does not span sites.
func (p pacing) geoUplink(c config.Cluster, flag capacity.Uplink) capacity.Uplink {
	wideTimers := p.all(func(n config.Node) bool { return widearea.Timers(n.Timing.Propose) })
	u := cmp.Or(flag, capacity.UplinkOf(p.lowest))
	if c.Rates() == (config.Rates{}) || !capacity.WideArea(c) && !wideTimers || u < capacity.Slowest {
		return 0
	}
	return u
}

// adviseGeo warns of settings that are too fast for the uplink, and says how to get those of the preset geo.
func (p pacing) adviseGeo(w io.Writer, c config.Cluster, flag capacity.Uplink) {
	u := p.geoUplink(c, flag)
	if u == 0 {
		return
	}
	if most := capacity.NamedBytes(c, u); c.Limits.NamedBytes > most*3/2 {
		fmt.Fprintf(w, "warning: limits.named_bytes lets an attack overload a leader's uplink of %d Mbit/s, and exceed "+
			"the latency bound; run prime change limits.named_bytes=%dKiB\n", u.Mbits(), most>>10)
	}
	short := func(n config.Node) bool { return 2*n.Timing.Propose <= config.WAN().Timing.Propose }
	if needsLongTimers(u) && slices.ContainsFunc(p.nodes, short) {
		fmt.Fprintf(w, "warning: below %d Mbit/s, the latency bound needs longer timers than node.toml has\n",
			capacity.SlowestLAN.Mbits())
	}
	for i, step := range p.geoSteps(c, flag) {
		if i == 0 {
			fmt.Fprintf(w, "note: to get the settings of --preset geo, which fit the latency to uplinks of %d Mbit/s:\n",
				u.Mbits())
		}
		fmt.Fprintf(w, "  %d. %s\n", i+1, step)
	}
}

// geoSteps returns the steps to the settings of the preset geo, or none if the cluster's are close to them.
func (p pacing) geoSteps(c config.Cluster, flag capacity.Uplink) (steps []string) {
	u := p.geoUplink(c, flag)
	some := func(meets func(config.Node) bool) bool { return slices.ContainsFunc(p.nodes, meets) }
	if u == 0 || len(c.Replicas) > capacity.LargestSimulated ||
		some(func(n config.Node) bool { return n.Network.Overlay != "" || n.Network.RateBits != 0 }) {
		return nil
	}
	geo, want := c, config.WAN()
	geo.Limits = capacity.FitGeo(c, u)
	capacity.TuneGeo(&want, geo)
	unknown := len(p.nodes) == 0 && !nearLimits(c, geo)
	if t := want.Timing; unknown || some(func(n config.Node) bool { return !near(n.Timing.Propose, t.Propose) }) {
		steps = append(steps, fmt.Sprintf("in each node.toml, under [timing], set propose = %q, request = %q, ack = %q "+
			"and summary = %q", t.Propose, t.Request, t.Ack, t.Summary))
	}
	if size := want.Queues.RequestBytes; unknown ||
		some(func(n config.Node) bool { return !near(n.Queues.RequestBytes, size) }) {
		steps = append(steps, fmt.Sprintf(`in each node.toml, under [queues], set request_bytes = "%dKiB"`, size>>10))
	}
	if steps == nil && nearLimits(c, geo) {
		return nil
	}
	if !p.pacedFor(u) {
		steps = append(steps, fmt.Sprintf("in each node.toml, under [network], set uplink_bits = %d, or more for a "+
			"faster uplink", u.PacedBits()))
	}
	if steps != nil {
		steps = append(steps, "restart the replicas one at a time")
	}
	if geo.Limits != c.Limits {
		steps = append(steps, "once every replica paces its uplink, run "+changeCommand(c, geo.Limits))
	}
	return steps
}

func nearLimits(c, geo config.Cluster) bool {
	return near(c.Rates().Proposals, geo.Rates().Proposals) && near(c.Limits.NamedBytes, geo.Limits.NamedBytes)
}

// near reports whether two settings differ by less than a factor of two.
func near[T ~int | ~int64](a, b T) bool { return a < 2*b && b < 2*a }
