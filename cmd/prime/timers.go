package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/ops/clusterdir"
)

// needsLongTimers reports whether an uplink, which is 0 if it is unknown, is too slow for the timers of one site.
func needsLongTimers(u capacity.Uplink) bool { return u != 0 && u < capacity.SlowestLAN }

// hasShortTimers reports whether a replica has neither the preset wan nor timers that were raised to its values.
func hasShortTimers(n config.Node) bool {
	wan := config.WAN()
	return n.Preset != config.PresetWAN && (n.Timing.Propose < wan.Timing.Propose ||
		n.Timing.Retransmit < wan.Timing.Retransmit || n.Suspect.Floor < wan.Suspect.Floor)
}

// checkTimers reports each replica in dir whose timers are too short for the uplink.
func checkTimers(dir string, u capacity.Uplink) error {
	if !needsLongTimers(u) {
		return nil
	}
	var problems []error
	for _, member := range clusterdir.Members(dir) {
		cfg, err := config.Load(member) // checkDirectory reports an error
		if err == nil && hasShortTimers(cfg.Node) {
			problems = append(problems, &config.Problem{File: filepath.Join(member, config.NodeFile), Field: "preset",
				What:   fmt.Sprintf("links below %d Mbit/s need longer timers", capacity.SlowestLAN.Mbits()),
				Remedy: `set preset = "wan" at every replica, and restart them one at a time`})
		}
	}
	return errors.Join(problems...)
}

// adviseTimers qualifies the load that printCapacity shows for a slow uplink, unless the timers are known to suit it.
func (p pacing) adviseTimers(w io.Writer, c config.Cluster, u capacity.Uplink) {
	if c.Rates() == (config.Rates{}) || !needsLongTimers(cmp.Or(u, capacity.Required(c))) {
		return
	}
	if len(p.nodes) == 0 || slices.ContainsFunc(p.nodes, hasShortTimers) {
		fmt.Fprintf(w, "note: below %d Mbit/s, the latency bound needs the timers of preset = \"wan\" in each node.toml\n",
			capacity.SlowestLAN.Mbits())
	}
}

// warnShortTimers warns if the timers of a new replica do not suit --uplink-mbit.
func (f uplinkFlag) warnShortTimers(w io.Writer, dir string) {
	u, _ := f.uplink() // the command has checked it
	for _, p := range config.Problems(checkTimers(dir, u)) {
		fmt.Fprintln(w, "warning:", p)
	}
}
