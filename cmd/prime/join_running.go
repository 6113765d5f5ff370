package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/peerinfo"
	"github.com/primebft/prime/internal/ops/etcdconf"
	"github.com/primebft/prime/internal/ops/survey"
)

// joinRunning writes the directory of a replica that a change has added.
func (c *joinCmd) joinRunning(g *globals) (config.Config, error) {
	cluster, err := c.running()
	if err != nil {
		return config.Config{}, err
	}
	var peers peerinfo.Setup
	if c.App == "" || c.Preset == "" {
		peers = agreedSetup(survey.All(g.ctx, cluster), max(cluster.F, cluster.FormerF)+1)
		if g.ctx.Err() != nil {
			return config.Config{}, g.ctx.Err()
		}
		if peers.App == "" && etcdconf.LooksLikeEtcd(cluster) {
			peers.App = config.AppEtcd
		}
		if err := c.adopt(peers); err != nil {
			return config.Config{}, usageError(err)
		}
	}
	node, err := c.localSettings()
	if err != nil {
		return config.Config{}, err
	}
	node.App.StoreBytes = cmp.Or(peers.StoreBytes, node.App.StoreBytes)
	return config.JoinRunning(c.Dir, cluster, c.tune(node, cluster))
}

// hasFlag reports whether the command line has a flag, which the flag's value does not show if it has a default.
func hasFlag(line *kong.Context, name string) bool {
	return slices.ContainsFunc(line.Path, func(p *kong.Path) bool { return p.Flag != nil && p.Flag.Name == name })
}

// adopt sets the flags that were omitted to the values of the other replicas, and refuses to guess any.
func (c *joinCmd) adopt(peers peerinfo.Setup) error {
	c.App, c.Preset = cmp.Or(c.App, peers.App), cmp.Or(c.Preset, peers.Preset)
	var missing []string
	if c.App == "" {
		missing = append(missing, "--app")
	}
	if c.Preset == "" {
		missing = append(missing, "--preset")
	}
	if len(missing) > 0 {
		return fmt.Errorf("%s: fewer than f+1 replicas report the same value, because they are unreachable, differ or run "+
			"an earlier release; specify the value that prime config show prints in a replica's directory",
			strings.Join(missing, ", "))
	}
	if peers.Paced && c.UplinkMbit == nil {
		return errors.New("--uplink-mbit: the other replicas pace their uplinks, which the latency bound needs; specify " +
			"this machine's uplink, such as 1000 for 1 Gbit/s")
	}
	return nil
}

// agreedSetup returns each setting that enough replicas report alike. The others are zero.
func agreedSetup(members []survey.Member, enough int) peerinfo.Setup {
	return peerinfo.Setup{
		App:        agreed(members, enough, func(s peerinfo.Setup) string { return s.App }),
		StoreBytes: agreed(members, enough, func(s peerinfo.Setup) int { return s.StoreBytes }),
		Preset:     agreed(members, enough, func(s peerinfo.Setup) string { return s.Preset }),
		Paced:      agreed(members, enough, func(s peerinfo.Setup) bool { return s.Paced }),
	}
}

// agreed returns the one value other than zero that enough replicas report. It returns zero for none, or several.
func agreed[T comparable](members []survey.Member, enough int, setting func(peerinfo.Setup) T) T {
	var none, found T
	counts := map[T]int{}
	for _, m := range members {
		value := setting(m.State.Setup)
		if m.Err != nil || value == none {
			continue
		}
		counts[value]++
		if counts[value] != enough {
			continue
		}
		if found != none {
			return none
		}
		found = value
	}
	return found
}
