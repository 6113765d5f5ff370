package receipt_test

import (
	"crypto/ed25519"
	"fmt"
	"net"
	"slices"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/receipt"
)

// sizeAfter returns the size of a default receipt after the given replicas have rotated their keys in turn, and
// verifies it from the first epoch. The replicas have real ledgers and client ports, but order nothing. Each signature
// has the longest possible path.
func sizeAfter(t *testing.T, rotated []int) int {
	ledger := new(succession.Ledger)
	ports := gatewaytest.New(t, group.MustNew(1, 0), func(_ group.ID, cfg *gateway.Config) {
		cfg.Operator = func(conn net.Conn) { _ = operator.Serve(conn, rosterKeeper{ledger: ledger}) }
	})
	c, keys, remaining := historyAt(config.NewestRules).epochs[0], make([]ed25519.PrivateKey, 4), map[int]int{}
	for _, id := range rotated {
		remaining[id]++
	}
	setKey := func(id int) { // the last key of each replica is that of its port
		if keys[id-1] = ports.Replicas[id-1].Key; remaining[id] > 0 {
			keys[id-1] = gatewaytest.Key(fmt.Sprint("r", id, "-", remaining[id]))
		}
		c.Replicas = slices.Clone(c.Replicas)
		c.Replicas[id-1].PublicKey = keys[id-1].Public().(ed25519.PublicKey)
		c.Replicas[id-1].ClientAddress = ports.Replicas[id-1].Address
		remaining[id]--
	}
	for id := 1; id <= 4; id++ {
		setKey(id)
	}
	first := c
	for _, id := range rotated {
		previous, signers := succession.RosterOf(&c), slices.Clone(keys)
		c.Epoch++
		setKey(id)
		next := succession.RosterOf(&c)
		next.Kind = succession.Ordinary
		ledger.Enter(previous, next, slices.Delete(signers, id-1, id)...)
	}
	r := must(receipt.Get(t.Context(), namedResult(c, "x", "x", "x", "x")))
	if v, err := verify(r, receipt.Trust{Cluster: first}); err != nil || v.Epoch != c.Epoch || v.Current != 4 {
		t.Errorf("epoch %d: %+v, %v", c.Epoch, v, err)
	}
	return len(r.Encode())
}

//make:test-long
func TestSizeAfterThousandRotations(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	vtime.Test(t, func(t *testing.T) {
		rotated := slices.Repeat([]int{2}, 1000)
		size, round := sizeAfter(t, rotated), sizeAfter(t, append(rotated, 1, 2, 3, 4))
		t.Logf("%d bytes, and %d after a round of all replicas", size, round)
		if size >= 16<<10 || round > size+2<<10 {
			t.Error("want less than 16 KiB, and at most 2 KiB more")
		}
	})
}

// Replicas before 1.6.0 signed no rosters, so documents must link the epochs. Large ones are left out.
func TestDocumentsBridgeRosterGap(t *testing.T) {
	for clients, bridged := range map[int]bool{1: true, 15000: false} {
		vtime.Run(t, fmt.Sprint(clients, " clients"), func(t *testing.T) {
			h := newHistory().change("alice", func(c *reconfig.Change) {
				for i := range clients {
					c.Next.Clients = append(c.Next.Clients, [32]byte{1, byte(i >> 8), byte(i)})
				}
			}).change("alice", func(c *reconfig.Change) { c.Next.Clients, c.Next.Name = nil, fmt.Sprint("test", clients) })
			ports := gatewaytest.New(t, group.MustNew(1, 0), func(_ group.ID, cfg *gateway.Config) {
				cfg.Operator = func(conn net.Conn) { _ = operator.Serve(conn, teller{changes: h.changes}) }
			})
			running, _ := h.now()
			running.Replicas = slices.Clone(running.Replicas)
			for i, r := range ports.Replicas {
				running.Replicas[i].ClientAddress = r.Address
			}
			r, warning := receipt.Get(t.Context(), namedResult(running, "x", "x"))
			_, err := verify(r, h.trust(1))
			if size := len(r.Encode()); (err == nil) != bridged || (warning == nil) != bridged || size > 16<<10 {
				t.Errorf("%d bytes: %v; warning: %v", size, err, warning)
			}
		})
	}
}
