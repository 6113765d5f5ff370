package main

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sys/figures"
)

// uplinkFlag is the speed of the links between replicas.
type uplinkFlag struct {
	UplinkMbit *int `placeholder:"N" help:"Mbit/s that each replica can send to all others together, for rate limits that leave room for an attack."`
}

const maxUplinkMbit = 1_000_000

// uplink returns the flag's value, or 0 without the flag.
func (f uplinkFlag) uplink() (capacity.Uplink, error) {
	if f.UplinkMbit == nil {
		return 0, nil
	}
	if least := capacity.Slowest.Mbits(); *f.UplinkMbit < least || *f.UplinkMbit > maxUplinkMbit {
		return 0, usageError(fmt.Errorf("--uplink-mbit: specify %d to %d, such as 1000 for 1 Gbit/s; on slower links, "+
			"omit it and lower limits.origin_rate", least, maxUplinkMbit))
	}
	return capacity.Uplink(*f.UplinkMbit) * capacity.Mbit, nil
}

// fitLimits adapts the limits of a new cluster to the uplink, if the flag gives one.
func (f clusterFlags) fitLimits(c *config.Cluster) error {
	u, err := f.uplink()
	if u == 0 {
		return err
	}
	created := *c
	if created.Rules = cmp.Or(c.Rules, config.NewestRules); created.Rates() == (config.Rates{}) {
		return usageError(fmt.Errorf("--uplink-mbit: rules %d has no rate limits; omit it or --rules", c.Rules))
	}
	if u < capacity.SlowestLAN && c.Limits.NamedBytes != config.WANNamedBytes {
		return usageError(fmt.Errorf("--uplink-mbit: links below %d Mbit/s need longer timers; add --preset wan, and "+
			"for prime join also --limits wan", capacity.SlowestLAN.Mbits()))
	}
	c.Limits = capacity.Fit(created, u)
	if f.Rules != nil { // see warnUnpaced
		c.Limits = capacity.FitUnpaced(created, u)
	}
	return nil
}

// checkUplink reports a problem if the rate limits of the cluster in dir let one replica overload the uplink.
func checkUplink(dir string, c config.Cluster, u capacity.Uplink) error {
	file := filepath.Join(dir, config.ClusterFile)
	switch {
	case c.Rates() == config.Rates{}:
		return &config.Problem{File: file, Field: "rules", What: "the cluster has no rate limits to protect its links",
			Remedy: fmt.Sprintf("upgrade all replicas, and run prime change rules=%d", config.NewestRules)}
	case u < capacity.Required(c):
		return &config.Problem{File: file, Field: "limits", Remedy: "run " + fitCommand(c, u),
			What: fmt.Sprintf("the rate limits need uplinks of %d Mbit/s, so an attack can overload one of %d",
				capacity.Required(c).Mbits(), u.Mbits())}
	}
	return nil
}

// fitCommand returns the command that adapts the limits of a running cluster to the uplink.
func fitCommand(c config.Cluster, u capacity.Uplink) string {
	l := capacity.Fit(c, u)
	words := []string{"prime change", fmt.Sprintf("limits.origin_rate=%dKiB", l.OriginRate>>10)}
	add := func(name string, value, before int) {
		if value != before {
			words = append(words, fmt.Sprintf("limits.%s=%d", name, value))
		}
	}
	add("proposal_rate", l.ProposalRate, c.Limits.ProposalRate)
	add("named_bytes", l.NamedBytes, c.Limits.NamedBytes)
	add("request_bytes", l.RequestBytes, c.Limits.RequestBytes)
	return strings.Join(words, " ")
}

// printCapacity prints the load at which the latency bound holds under attack. If the uplink is 0, it does so for both
// speeds at which that load changes.
func printCapacity(w io.Writer, c config.Cluster, u capacity.Uplink, network config.Network) {
	if c.Rates() == (config.Rates{}) {
		return
	}
	line := func(c config.Cluster, u capacity.Uplink) string {
		const payload = 300
		load := capacity.Paced(c, u, network)
		if load.Bytes == 0 {
			return "none, because the send rates in node.toml are too low for the cluster's rate limits"
		}
		updates := min(load.Updates, load.Bytes/wire.UpdateCharge(payload, c.Auth == config.AuthClient))
		return fmt.Sprintf("%s/s, or %s updates/s of %d bytes", figures.Bytes(load.Bytes),
			figures.Thousands(float64(updates)), payload)
	}
	fmt.Fprintln(w, "load through each replica at which the latency bound holds under attack:")
	if slow := capacity.Required(c); u == 0 && slow < capacity.Ample(c) {
		fmt.Fprintf(w, "  on uplinks of %d Mbit/s: %s\n", slow.Mbits(), line(c, slow))
	}
	shown, fitted := cmp.Or(u, capacity.Ample(c)), c
	fmt.Fprintf(w, "  on uplinks of %d Mbit/s: %s\n", shown.Mbits(), line(c, shown))
	fitted.Limits = capacity.Fit(c, shown)
	if u != 0 && capacity.Paced(fitted, u, network).Bytes > capacity.Paced(c, u, network).Bytes {
		fmt.Fprintf(w, "  after %s: %s\n", fitCommand(c, u), line(fitted, u))
	}
}
