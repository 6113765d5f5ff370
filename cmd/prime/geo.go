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
	case f.Rules != nil:
		return "", usageError(errors.New("--preset geo: it needs paced uplinks, which --rules omits; " +
			"omit --rules, or use --preset wan"))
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

// adviseGeo says how a cluster that spans sites gets the settings of the preset geo, unless its own are close to them.
// Without the flag, u is 0, and the replicas' network.uplink_bits tell the uplink.
func (p pacing) adviseGeo(w io.Writer, c config.Cluster, u capacity.Uplink) {
	wideTimers := p.all(func(n config.Node) bool { return widearea.Timers(n.Timing.Propose) })
	if c.Rates() == (config.Rates{}) || !capacity.WideArea(c) && !wideTimers {
		return
	}
	if u = cmp.Or(u, capacity.UplinkOf(p.lowest)); u < capacity.Slowest {
		return
	}
	geo, tuned := c, config.WAN()
	geo.Limits = capacity.FitGeo(c, u)
	capacity.TuneGeo(&tuned, geo)
	if most := capacity.NamedBytes(c, u); capacity.WideArea(c) && c.Limits.NamedBytes > most*3/2 {
		fmt.Fprintf(w, "warning: limits.named_bytes lets an attack overload a leader's uplink of %d Mbit/s, and exceed "+
			"the latency bound; run prime change limits.named_bytes=%dKiB\n", u.Mbits(), most>>10)
	}
	if len(p.nodes) > 0 && !p.paced() || len(c.Replicas) > capacity.LargestSimulated { // see pacingAdvice
		return
	}
	var steps []string
	if slices.ContainsFunc(p.nodes, func(n config.Node) bool { return !nearTimers(n, tuned) }) ||
		len(p.nodes) == 0 && !nearLimits(c, geo) {
		t := tuned.Timing
		steps = append(steps, fmt.Sprintf("in each node.toml, under [timing], set propose = %q, request = %q, ack = %q "+
			"and summary = %q", t.Propose, t.Request, t.Ack, t.Summary),
			fmt.Sprintf("under [queues], set request_bytes = \"%dKiB\"", tuned.Queues.RequestBytes>>10),
			"restart the replicas one at a time")
	}
	if !nearLimits(c, geo) {
		steps = append(steps, "once every replica runs with network.uplink_bits, run "+changeCommand(c, geo.Limits))
	}
	if steps != nil {
		fmt.Fprintf(w, "note: --preset geo has the lowest latency that uplinks of %d Mbit/s allow; to get its settings:\n",
			u.Mbits())
	}
	for i, step := range steps {
		fmt.Fprintf(w, "  %d. %s\n", i+1, step)
	}
}

func nearLimits(c, geo config.Cluster) bool {
	return near(c.Rates().Proposals, geo.Rates().Proposals) && near(c.Limits.NamedBytes, geo.Limits.NamedBytes)
}

func nearTimers(n, geo config.Node) bool {
	return near(n.Timing.Propose, geo.Timing.Propose) && near(n.Queues.RequestBytes, geo.Queues.RequestBytes)
}

// near reports whether two settings differ by less than a factor of two.
func near[T ~int | ~int64](a, b T) bool { return a < 2*b && b < 2*a }
