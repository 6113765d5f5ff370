package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
)

// The replicas that move could listen on these addresses, or connect to them, but their peers would not find them.
func TestWrongAddressesAreRefused(t *testing.T) {
	skipIfShort(t)
	swap := func(port, third, fourth string) []string {
		return []string{"r3." + port + "=" + fourth, "r4." + port + "=" + third}
	}
	for name, x := range map[string]struct {
		ownSockets bool
		settings   func(r3, r4 config.Replica) []string
		refuser    int
		reason     string
	}{
		"swapped peer addresses": {false, func(r3, r4 config.Replica) []string {
			return swap("peers", r3.PeerAddress, r4.PeerAddress)
		}, 1, "cannot reach r3 at its new address"},
		"swapped client addresses": {false, func(r3, r4 config.Replica) []string {
			return swap("clients", r3.ClientAddress, r4.ClientAddress)
		}, 3, "cannot reach its own new address for clients"},
		"two names for one port": {true, func(_, _ config.Replica) []string {
			return []string{"r3.peers=localhost:900", "r4.peers=127.0.0.1:900"}
		}, 1, "lead to the same port"},
		"packets are dropped": {true, func(_, _ config.Replica) []string {
			return []string{"r3.peers=127.0.0.9:900", "r4.peers=127.0.0.9:902"}
		}, 1, "cannot reach r3 at its new address"},
	} {
		t.Run(name, func(t *testing.T) {
			network := vtime.NewNetwork()
			vtime.TestOn(t, network, func(t *testing.T) {
				network.Host("127.0.0.9").PowerOff()
				p := newPlan(t, 1, 0, quick)
				running := p.current()
				for i := 2; !x.ownSockets && i < 4; i++ {
					p.all[i].options = []prime.Option{prime.WithListeners(p.Listeners(i + 1))}
				}
				all := p.residents(t)
				edits := config.Edits{Settings: x.settings(running.Replicas[2], running.Replicas[3])}
				_, err := p.vote(t, running, x.refuser, p.document(t, running, edits))
				if !strings.Contains(fmt.Sprint(err), x.reason) {
					t.Fatalf("r%d: got %v, want %q", x.refuser, err, x.reason)
				}
				submitRounds(t, all[0], "refused", 1)
			})
		})
	}
}
