package config

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"

	"github.com/primebft/prime/internal/proto/feature"
)

// replicasSubmit is the setting replicas_submit, the opposite of Cluster.NoReplicaUpdates.
type replicasSubmit struct{ not *bool }

func (v replicasSubmit) set(raw any) *Problem {
	may := !*v.not
	p := toggle{&may}.set(raw)
	*v.not = !may
	return p
}

func (v replicasSubmit) check() *Problem { return nil }
func (v replicasSubmit) literal() string { return strconv.FormatBool(!*v.not) }

// implied reports that the setting has to be left out: earlier programs, which may take part, do not know it.
func (v replicasSubmit) implied() bool { return !*v.not }

// checkSubmit refuses a promise that the cluster could not keep.
func (c Cluster) checkSubmit() []*Problem {
	if !c.NoReplicaUpdates {
		return nil
	}
	for _, r := range c.Replicas { // it would be a client like any other once the replica has another key, or is gone
		if slices.ContainsFunc(c.Clients, func(key [32]byte) bool {
			return bytes.Equal(key[:], r.PublicKey) || bytes.Equal(key[:], r.Identity)
		}) {
			return []*Problem{fault("clients", "remove it", "a key of r%d is listed, but replicas_submit is false",
				r.ID)}
		}
	}
	if feature.NoReplicaUpdates.In(newRules(c)) {
		return nil
	}
	return []*Problem{fault("replicas_submit", fmt.Sprintf("leave it out, or write rules = %d", NewestRules),
		"rules %d always allows replicas to submit", c.Rules)}
}
