package cluster

import (
	"errors"
	"fmt"
	"strings"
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
	skipIfShort(t)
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
	mustSubmit(t, all[0].Replica, "after", 5)
	for _, known := range []config.Cluster{running, next} {
		c := p.listedCustomer(t, fmt.Sprint("who knows epoch ", known.Epoch))
		if err := c.dial(t, known); err != nil {
			t.Fatal(err)
		}
		if err := c.submit(within(t)); err != nil {
			t.Errorf("a client %s: %v", c.name, err)
		}
	}
}

// A replica does not vote for an address that it cannot use. The same change succeeds once it can.
func TestNewAddressesAreTried(t *testing.T) {
	for name, x := range map[string]struct {
		ownSockets bool
		refuser    int
		reason     string
	}{
		"in use":      {true, 2, "cannot listen for peers"},
		"unknown":     {true, 1, "cannot resolve the address of r2"},
		"unreachable": {false, 2, "cannot reach its own new address for peers"},
	} {
		t.Run(name, func(t *testing.T) {
			often(t)
			network := vtime.NewNetwork()
			vtime.TestOn(t, network, func(t *testing.T) {
				p := newPlan(t, 1, 0, quick)
				o, running := p.newOperators(t), p.config(t, 1).Cluster
				if x.ownSockets {
					_ = errors.Join(p.peers[1].Close(), p.clients[1].Close())
					p.peers[1], p.clients[1] = nil, nil
				}
				all := p.residents(t)
				domain := fmt.Sprintf("c%x.example", running.ID[:8]) // a process remembers the names that have resolved
				var edits config.Edits
				for _, r := range running.Replicas {
					both := fmt.Sprintf("r%d.peers=%s r%[1]d.clients=%[3]s", r.ID, r.PeerAddress, r.ClientAddress)
					host := fmt.Sprintf("r%d.%s", r.ID, domain)
					if r.ID != 2 {
						network.SetName(host, "127.0.0.1")
					}
					edits.Settings = append(edits.Settings, strings.Fields(strings.ReplaceAll(both, "127.0.0.1", host))...)
				}
				remedy := func() { network.SetName("r2."+domain, "127.0.0.1") }
				if name == "in use" {
					other := listen(t)
					edits.Settings, remedy = []string{"r2.peers=" + other.Addr().String()}, func() { _ = other.Close() }
				}
				_, err := o.vote(t, running, x.refuser, o.document(t, running, edits))
				if err == nil || !strings.Contains(err.Error(), x.reason) {
					t.Fatalf("r%d: got %v, want %q", x.refuser, err, x.reason)
				}
				submitRounds(t, all[0], "refused", 1)
				remedy()
				o.change(t, running, edits)
				reachAll(t, all, 2)
				submitRounds(t, all[1], "moved", 1)
			})
		})
	}
}
