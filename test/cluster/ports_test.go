package cluster

import (
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestReplicasAskAtPortsForReplicas: no replica reaches another one's port for clients. One that has lost its disk
// learns all the same that it has run before, and gets a new key and the others' state; the others find out when they
// can end the epoch.
func TestReplicasAskAtPortsForReplicas(t *testing.T) {
	skipIfShort(t)
	vtime.Run(t, "nothing gets through to ports for clients", func(t *testing.T) {
		// Nobody takes connections at the addresses in cluster.toml.
		askAtPortsForReplicas(t, func() prime.Option { return prime.WithListeners(nil, listen(t)) })
	})
	vtime.Run(t, "there are none", func(t *testing.T) {
		askAtPortsForReplicas(t, prime.WithoutClients)
	})
}

func askAtPortsForReplicas(t *testing.T, clientPort func() prime.Option) {
	p := newPlan(t, 1, 0, replicasSubmit) // clients cannot connect
	for _, r := range p.all {
		r.links = func() []prime.Option { return []prime.Option{clientPort()} }
	}
	all := p.residents(t)
	mustSubmit(t, all[1].Replica, "before", 5)
	loseDisks(t, all[1])
	reachAll(t, all, 2)
	mustSubmit(t, all[1].Replica, "after", 5)
}
