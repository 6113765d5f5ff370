package cluster

import (
	"errors"
	"strings"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/rpc/control"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestClusterWhoseReplicasDoNotSubmit: operators take the right to submit from replicas, which say so from then on.
// A renewal, survivors and another change go on all the same, and the application sees nothing of any.
//
//make:test-long
func TestClusterWhoseReplicasDoNotSubmit(t *testing.T) {
	vtime.Test(t, testClusterWhoseReplicasDoNotSubmit)
}

func testClusterWhoseReplicasDoNotSubmit(t *testing.T) {
	skipIfShort(t)
	c := newCustomer("client")
	p := newPlan(t, 1, 0, func(cluster *config.Cluster, n *config.Node) {
		quick(cluster, n)
		cluster.NoReplicaUpdates, cluster.Clients = false, [][32]byte{c.id}
	})
	all := p.residents(t)
	submitRounds(t, all[1], "while it may", 1)
	goesOn := func(epoch uint32) {
		t.Helper()
		reachAll(t, all, epoch)
		if err := c.dial(t, p.current()); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(c.submit(within(t)), c.Close()); err != nil {
			t.Fatal(err)
		}
		wantExecuted(t, 1+c.count, all...)
	}
	p.change(t, p.current(), config.Edits{Settings: []string{"replicas_submit=false"}})
	goesOn(2)
	wantNoSubmit(t, all[1])

	if err := errors.Join(all[1].Close(), prime.Forget(p.Load(2), "a test")); err != nil {
		t.Fatal(err)
	}
	all[1].open(t)
	goesOn(3)
	wantNoSubmit(t, all[1])

	lose(t, all[2:]...)
	running := p.replaceLost(t)
	goesOn(4)
	wantNoSubmit(t, all[3])

	p.change(t, running, config.Edits{Settings: []string{"replicas_submit=true"}})
	goesOn(5)
	submitRounds(t, all[1], "when it may again", 1)
	wantExecuted(t, 2+c.count, all...)
}

// wantNoSubmit demands that a replica refuses its own key: in its program, and at its socket.
func wantNoSubmit(t *testing.T, r *resident) {
	t.Helper()
	_, refusal := r.Submit(within(t), []byte("own"))
	if !errors.Is(refusal, prime.ErrReplicaUpdates) || !strings.Contains(refusal.Error(), "--add-client") {
		t.Fatalf("%s says %v", r.name, refusal)
	}
	socket, err := control.Dial(within(t), r.dir)
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	if _, err := socket.Submit(within(t), []byte("own")); err == nil || err.Error() != refusal.Error() {
		t.Errorf("the socket of %s says %v", r.name, err)
	}
}
