package config

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/widearea"
)

// Rates limit the work that one replica can cause per second (docs/adr/0069-rates.md). The zero value means no limits,
// as in a cluster before rules 7.
type Rates struct {
	Origin     int           // bytes of requests per second that each replica may introduce
	Updates    int           // updates per second that each replica may introduce
	Proposals  int           // proposals per second that a leader may make
	Checkpoint time.Duration // see Limits.CheckpointInterval
}

// The rates that apply where cluster.toml has none, which suit links of 1 Gbit/s at one site. They are part of rules 7,
// because the digest of such a configuration does not cover them.
const (
	defaultOriginRate         = 64 * mib // divided by f+k, the number of replicas that can need fragments
	defaultUpdateRate         = 80_000   // divided by f, so that faulty origins take less than half a CPU core
	defaultProposalRate       = 1000
	defaultCheckpointInterval = 5 * time.Second
)

// The network of PresetWAN.
const (
	wanUplink       = 10_000_000 / 8 // bytes per second that a replica can send to all of its peers together
	wanProposalRate = 17             // the lowest rate that allows the preset's timing.propose
)

// leastOriginRate keeps a mistyped rate from blocking the reconfiguration that corrects it.
const leastOriginRate = 16 * kib

// Limits returns the limits of a new cluster that has the newest rules and the given number of replicas.
func (p Preset) Limits(replicas int) Limits {
	l := DefaultLimits()
	if p == PresetWAN {
		l.NamedBytes, l.ProposalRate = WANNamedBytes, wanProposalRate
		l.OriginRate = wanUplink / max(1, replicas-1) / kib * kib
	}
	if p == PresetLocal && replicas > 4 { // the default shrinks with the group, to spare links that one machine lacks
		l.NamedBytes = 256 * kib
	}
	return l
}

// Rates returns the rates that the replicas obey, with the defaults in place of settings that are 0.
func (c Cluster) Rates() Rates {
	if !feature.Rates.In(c.Rules) {
		return Rates{}
	}
	return Rates{
		Origin:     cmp.Or(c.Limits.OriginRate, defaultOriginRate/max(1, c.F+c.K)),
		Updates:    cmp.Or(c.Limits.UpdateRate, defaultUpdateRate/max(1, c.F)),
		Proposals:  cmp.Or(c.Limits.ProposalRate, defaultProposalRate),
		Checkpoint: c.Limits.checkpointInterval(),
	}
}

// checkpointInterval resolves the setting. A cluster that asks for frequent checkpoints has no default interval. The
// thresholds are part of rules 7, so they must not follow DefaultLimits.
func (l Limits) checkpointInterval() time.Duration {
	if l.CheckpointOrdinals > 0 && l.CheckpointOrdinals < 2000 || l.CheckpointBytes > 0 && l.CheckpointBytes < 64*mib {
		return l.CheckpointInterval
	}
	return cmp.Or(l.CheckpointInterval, defaultCheckpointInterval)
}

// rateSetting is a setting of rules 7 whose zero selects a default.
type rateSetting struct {
	value
	unset bool
}

func (v rateSetting) check() *Problem {
	if v.unset {
		return nil
	}
	return v.value.check()
}

// implied reports that the setting is left out, so that files of earlier rules stay readable by earlier releases.
func (v rateSetting) implied() bool { return v.unset }

// checkRates refuses rates that the cluster's rules do not know.
func (c Cluster) checkRates() (problems []*Problem) {
	for _, s := range clusterSettings {
		if v, ok := s.at(&c).(rateSetting); ok && !v.unset && !feature.Rates.In(newRules(c)) {
			problems = append(problems, fault(s.path(), "leave it out, or write rules = "+strconv.Itoa(NewestRules),
				"rules %d does not support rate limits", c.Rules))
		}
	}
	return problems
}

// adoptRates gives the rates of PresetWAN to a wide-area cluster that changes to rules 7 without naming its own. The
// preset is a local setting, so the value of limits.named_bytes is its only trace in cluster.toml.
func (c *Cluster) adoptRates(before Cluster, settings []string) {
	if feature.Rates.In(before.Rules) || !feature.Rates.In(c.Rules) || !widearea.Limits(0, c.Limits.NamedBytes) {
		return
	}
	wan := PresetWAN.Limits(len(c.Replicas))
	c.Limits.OriginRate, c.Limits.ProposalRate = wan.OriginRate, wan.ProposalRate
	for _, text := range settings {
		if strings.HasPrefix(strings.TrimSpace(text), "limits.") {
			c.change(text) // the operator's values take precedence; they have been accepted once already
		}
	}
}
