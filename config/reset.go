package config

import (
	"fmt"

	"github.com/primebft/prime/internal/proto/feature"
)

// ResetPolicy says what becomes of a cluster that has forgotten everything, because more of its replicas have
// stopped than it can do without, and none of them remembers what it signed (docs/adr/0040-resets.md).
type ResetPolicy string

// The policies.
const (
	ResetForbidden ResetPolicy = ""          // replicas refuse to start again; files say "forbidden"
	ResetOperator  ResetPolicy = "operator"  // it begins anew, without a state, when operators say so
	ResetAutomatic ResetPolicy = "automatic" // it begins anew as soon as its replicas agree
)

// forbidden is how files write ResetForbidden.
const forbidden = "forbidden"

// resetPolicy is the setting reset.
type resetPolicy struct{ p *ResetPolicy }

func (v resetPolicy) text() text {
	return text{(*string)(v.p), oneOf(forbidden, string(ResetOperator), string(ResetAutomatic))}
}

func (v resetPolicy) set(raw any) *Problem {
	switch raw {
	case forbidden:
		*v.p = ResetForbidden
		return nil
	case "":
		return v.text().ok("")
	}
	return v.text().set(raw)
}

func (v resetPolicy) check() *Problem {
	if v.implied() {
		return nil
	}
	return v.text().check()
}

func (v resetPolicy) literal() string {
	if v.implied() {
		return quote(forbidden)
	}
	return v.text().literal()
}

// implied reports that the setting has to be left out: release 1, which may take part, does not know it.
func (v resetPolicy) implied() bool { return *v.p == ResetForbidden }

// checkReset finds that a cluster could not begin anew as it is configured.
func (c Cluster) checkReset() []*Problem {
	if c.Reset == ResetForbidden || feature.Resets.In(c.Rules) {
		return nil
	}
	return []*Problem{fault("reset", fmt.Sprintf("write rules = %d, or reset = %q", NewestRules, forbidden),
		"resets require rules 2 or later, but the cluster has rules 1")}
}

// checkMemory finds that the replica remembers what a reset would take away.
func (c Config) checkMemory() []*Problem {
	if c.Cluster.Reset == ResetForbidden || c.Node.Storage.Mode == StorageEphemeral {
		return nil
	}
	return []*Problem{fault("storage.mode",
		`write "ephemeral" at every replica, or reset = "forbidden" in `+ClusterFile,
		"a cluster that allows resets cannot have durable replicas")}
}
