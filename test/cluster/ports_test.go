package cluster

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vnet"
)

// TestReplicasAskAtPortsForReplicas: no replica reaches another one's port for clients. One that has lost its disk
// learns all the same that it has run before, and gets a new key and the others' state; the others find out when they
// can end the epoch.
func TestReplicasAskAtPortsForReplicas(t *testing.T) {
	skipIfShort(t)
	vtime.Run(t, "nothing gets through to ports for clients", func(t *testing.T) {
		// Nobody takes connections at the addresses in cluster.toml.
		askAtPortsForReplicas(t, func(r *resident) { r.clients = listen(t) })
	})
	vtime.Run(t, "there are none", func(t *testing.T) {
		askAtPortsForReplicas(t, func(r *resident) { r.options = []prime.Option{prime.WithoutClients()} })
	})
}

func askAtPortsForReplicas(t *testing.T, prepare func(*resident)) {
	p := newPlan(t, 1, 0, replicasSubmit) // clients cannot connect
	var all []*resident
	for i := range p.group.N() {
		name := fmt.Sprint("r", i+1)
		r := &resident{name: name, dir: filepath.Join(p.dir, name), peers: p.peers[i]}
		prepare(r)
		r.open(t)
		all = append(all, r)
	}
	testcluster.WaitRunning(t, all...)
	mustSubmit(t, all[1].Replica, "before", 5)
	lose(t, all[1])
	all[1].identityOnly(t)
	var err error
	if all[1].peers, err = vnet.Listen("tcp", p.peers[1].Addr().String()); err != nil {
		t.Fatal(err)
	}
	prepare(all[1])
	all[1].open(t)
	reachAll(t, all, 2)
	mustSubmit(t, all[1].Replica, "after", 5)
}
