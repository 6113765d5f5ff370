package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/primebft/prime"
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
	all, running := p.residents(t), p.current()
	var edits config.Edits
	for i := range all {
		edits.Settings = append(edits.Settings, fmt.Sprintf("r%d.peers=%s", i+1, unusedAddress(t)),
			fmt.Sprintf("r%d.clients=%s", i+1, unusedAddress(t)))
	}
	next := p.reconfigure(t, edits)
	mustSubmit(t, all[0].Replica, "after", 5)
	for _, known := range []config.Cluster{running, next} {
		c := p.listedCustomer(fmt.Sprint("who knows epoch ", known.Epoch))
		if err := c.dial(t, known); err != nil {
			t.Fatal(err)
		}
		if err := c.submit(within(t)); err != nil {
			t.Errorf("a client %s: %v", c.name, err)
		}
	}
}

// A replica does not vote for an address that it cannot use. The same change succeeds once it can.
//
//make:test-long
//make:test-virtual in_use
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
				running := p.current()
				if !x.ownSockets {
					p.all[1].options = []prime.Option{prime.WithListeners(p.Listeners(2))}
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
				_, err := p.vote(t, running, x.refuser, p.document(t, running, edits))
				if err == nil || !strings.Contains(err.Error(), x.reason) {
					t.Fatalf("r%d: got %v, want %q", x.refuser, err, x.reason)
				}
				submitRounds(t, all[0], "refused", 1)
				remedy()
				p.reconfigure(t, edits)
				submitRounds(t, all[1], "moved", 1)
			})
		})
	}
}
