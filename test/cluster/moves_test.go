package cluster

import (
	"errors"
	"fmt"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestReplicasMoveToOtherAddresses: a change gives all replicas other addresses. They go on without being started
// again, and a client that knows only the former addresses finds them.
func TestReplicasMoveToOtherAddresses(t *testing.T) {
	vtime.Test(t, testReplicasMoveToOtherAddresses)
}

func testReplicasMoveToOtherAddresses(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	p := newPlan(t, 1, 0, quick)
	o := p.newOperators(t)
	free := func() string {
		l := listen(t)
		defer l.Close()
		return l.Addr().String()
	}
	var err error
	for i := range p.peers { // the replicas open their sockets themselves
		err = errors.Join(err, p.peers[i].Close(), p.clients[i].Close())
		p.peers[i], p.clients[i] = nil, nil
	}
	if err != nil {
		t.Fatal(err)
	}
	all, running := p.residents(t), p.config(t, 1).Cluster
	var edits config.Edits
	for i := range all {
		edits.Settings = append(edits.Settings, fmt.Sprintf("r%d.peers=%s", i+1, free()),
			fmt.Sprintf("r%d.clients=%s", i+1, free()))
	}
	next := o.change(t, running, edits)
	reachAll(t, all, 2)
	if err := submitMany(within(t), all[0].Replica, "after", 5); err != nil {
		t.Fatal(err)
	}
	for _, known := range []config.Cluster{running, next} {
		c := newCustomer(t, fmt.Sprint("who knows epoch ", known.Epoch))
		if err := c.dial(t, known); err != nil {
			t.Fatal(err)
		}
		if err := c.submit(within(t)); err != nil {
			t.Errorf("a client %s: %v", c.name, err)
		}
	}
}
