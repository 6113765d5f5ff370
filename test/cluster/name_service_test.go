package cluster

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
)

// nameService resolves every name to the loopback address, until it is down.
type nameService struct {
	*memnet.Network
	down  atomic.Bool
	delay time.Duration // of each failure
}

func (n *nameService) LookupNetIP(ctx context.Context, _, host string) ([]netip.Addr, error) {
	if !n.down.Load() {
		return []netip.Addr{netip.MustParseAddr("127.0.0.1")}, nil
	}
	select {
	case <-time.After(n.delay):
	case <-ctx.Done():
	}
	return nil, &net.DNSError{Err: "server misbehaving", Name: host}
}

// Replicas and a client that know each other by name enter a new epoch while lookups fail, or hang.
//
//make:test-long
//make:test-virtual 0s
func TestChangeWithoutNameService(t *testing.T) {
	skipIfShort(t)
	for _, delay := range []time.Duration{0, 20 * time.Second} {
		t.Run(delay.String(), func(t *testing.T) {
			names := &nameService{Network: vtime.NewNetwork(), delay: delay}
			vtime.TestOn(t, names, func(t *testing.T) { changeWithoutNameService(t, names) })
		})
	}
}

func changeWithoutNameService(t *testing.T, names *nameService) {
	p := newPlan(t, 1, 0, quick)
	all, running := p.residents(t), p.current()
	var edits config.Edits
	for _, r := range running.Replicas {
		named := strings.NewReplacer("127.0.0.1", fmt.Sprintf("r%d.test", r.ID))
		names.SetName(fmt.Sprintf("r%d.test", r.ID), "127.0.0.1")
		edits.Settings = append(edits.Settings, fmt.Sprintf("r%d.peers=%s", r.ID, named.Replace(r.PeerAddress)),
			fmt.Sprintf("r%d.clients=%s", r.ID, named.Replace(r.ClientAddress)))
	}
	running = p.reconfigure(t, edits)
	c := p.listedCustomer("client")
	if err := c.dial(t, running); err != nil {
		t.Fatal(err)
	}
	if err := c.submit(within(t)); err != nil {
		t.Fatal(err)
	}

	names.down.Store(true)
	for _, r := range running.Replicas {
		names.SetName(fmt.Sprintf("r%d.test", r.ID), "192.0.2.1") // a dial that bypasses the lookup fails too
	}
	p.reconfigure(t, config.Edits{Settings: []string{"limits.sessions=20000"}})
	if err := submitMany(within(t), all[0].Replica, "after", 5); err != nil {
		t.Errorf("replica: %v", err)
	}
	if err := c.submit(within(t)); err != nil {
		t.Errorf("client: %v", err)
	}
}
