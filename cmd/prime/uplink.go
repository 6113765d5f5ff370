package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/sys/address"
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

// fitLimits adapts the limits of a new cluster to the uplink, if the flag gives one, and to its addresses.
func (f clusterFlags) fitLimits(c *config.Cluster) error {
	u, err := f.uplink()
	remote := func(r config.Replica) bool { return !address.Loopback(r.PeerAddress) }
	if c.Limits.NamedBytes > config.WANNamedBytes && (u != 0 || slices.ContainsFunc(c.Replicas, remote)) {
		c.Limits.NamedBytes = 0 // the value of the preset local is too large for real links
	}
	if u == 0 {
		return err
	}
	created := *c
	created.Rules = config.NewestRules
	if u < capacity.SlowestLAN && !capacity.WideArea(created) {
		return usageError(fmt.Errorf("--uplink-mbit: links below %d Mbit/s need longer timers; use --preset geo",
			capacity.SlowestLAN.Mbits()))
	}
	if f.geo {
		c.Limits = capacity.FitGeo(created, u)
	} else {
		c.Limits = capacity.Fit(created, u)
	}
	return nil
}

// checkUplink reports a problem if the rate limits of the cluster in dir let one replica overload the uplink.
func (p pacing) checkUplink(dir string, c config.Cluster, u capacity.Uplink) error {
	file := filepath.Join(dir, config.ClusterFile)
	switch {
	case c.Rates() == config.Rates{}:
		return &config.Problem{File: file, Field: "rules", What: "the cluster has no rate limits to protect its links",
			Remedy: fmt.Sprintf("upgrade all replicas, and run prime change rules=%d", config.NewestRules)}
	case u < capacity.Required(c):
		return &config.Problem{File: file, Field: "limits", Remedy: "run " + changeCommand(c, p.fit(c, u)),
			What: fmt.Sprintf("the rate limits need uplinks of %d Mbit/s, so an attack can overload one of %d",
				capacity.Required(c).Mbits(), u.Mbits())}
	}
	return nil
}

// changeCommand returns the command that gives fitted limits to a running cluster.
func changeCommand(c config.Cluster, l config.Limits) string {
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
