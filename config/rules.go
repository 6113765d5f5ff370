package config

import (
	"strconv"

	"github.com/primebft/prime/internal/proto/feature"
)

// The rules by which a cluster's replicas act. All have to act by the same ones, so they are a setting of the cluster
// and not of the program.
const (
	ReleaseRules = 1              // of release 1, whose clusters do not say which they have
	NewestRules  = feature.Newest // of this version, for new clusters
	ReaderRules  = 4              // the first under which there are readers, and barriers
)

// newRules is which rules a new cluster has: the newest, if whoever makes it has not chosen.
func newRules(c Cluster) int {
	if c.Rules == 0 {
		return NewestRules
	}
	return c.Rules
}

// rulesNumber is the number of rules that this program knows; 0 is 1.
type rulesNumber struct{ p *int }

func (v rulesNumber) set(raw any) *Problem {
	i, ok := raw.(int64)
	if !ok || i != int64(int(i)) {
		return wrongType(raw, "a whole number")
	}
	if *v.p = int(i); i == 0 {
		*v.p = ReleaseRules
	}
	return nil
}

func (v rulesNumber) check() *Problem {
	switch {
	case *v.p < 0:
		return fault("", "write 1 or a larger number", "%d is not a protocol version", *v.p)
	case *v.p > NewestRules:
		return fault("", "run a newer version of Prime",
			"this version supports rules 1 to %d, but the cluster has rules %d", NewestRules, *v.p)
	}
	return nil
}

func (v rulesNumber) literal() string { return strconv.Itoa(max(*v.p, ReleaseRules)) }

// implied reports that the setting has to be left out: release 1, which may take part, does not know it.
func (v rulesNumber) implied() bool { return !feature.VersionSetting.In(*v.p) }

// optionalEpoch is an epoch that is not written while it is 0, because earlier releases reject its key.
type optionalEpoch struct{ epoch }

func (optionalEpoch) check() *Problem { return nil }
func (v optionalEpoch) implied() bool { return *v.p == 0 }

// checkRulesSince refuses a value that no change can have written.
func (c Cluster) checkRulesSince() []*Problem {
	if c.RulesSince == 0 || feature.RaiseEpoch.In(c.Rules) && c.RulesSince <= c.Epoch {
		return nil
	}
	return []*Problem{fault("rules_since", "copy "+ClusterFile+" from a replica",
		"epoch %d with rules %d cannot follow a raise to rules 9 in epoch %d", c.Epoch, c.Rules, c.RulesSince)}
}

// namedBytes is the setting of Limits.NamedBytes.
type namedBytes struct{ size }

// implied reports that the setting has to be left out: earlier programs, which may take part, do not know it.
func (v namedBytes) implied() bool { return *v.p == 0 }

// checkNamed refuses a limit that the cluster's rules do not know.
func (c Cluster) checkNamed() []*Problem {
	if c.Limits.NamedBytes == 0 || feature.Offers.In(newRules(c)) {
		return nil
	}
	return []*Problem{fault("limits.named_bytes", "leave it out, or write rules = "+strconv.Itoa(NewestRules),
		"rules %d does not support requests inlined in proposals", c.Rules)}
}
