package receipt_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/receipt"
)

func TestQueryOrdersOnlyConfirmedQueries(t *testing.T) {
	constant := func(text string) func(uint64) string { return func(uint64) string { return text } }
	changing := func(ordinal uint64) string { return fmt.Sprint(ordinal) }
	for name, test := range map[string]struct {
		confirming      int // replicas that take the payload for a query
		answer, ordered func(ordinal uint64) string
		want            error
		executed        int
	}{
		"query":                  {4, constant("a"), constant("a"), nil, 1},
		"confirmed by only one":  {1, constant("a"), constant("a"), client.ErrNoQuery, 0},
		"changing state":         {4, changing, changing, nil, 2},
		"rejected when ordered":  {4, constant("a"), constant("rejected"), client.ErrQueryFailed, 2},
		"changing, and rejected": {4, changing, constant("rejected"), client.ErrQueryFailed, 2},
	} {
		vtime.Run(t, name, func(t *testing.T) {
			ports := gatewaytest.New(t, group.MustNew(1, 0), func(_ group.ID, cfg *gateway.Config) {
				cfg.AdmitReader = func(wire.ClientID) bool { return true }
			})
			var last atomic.Uint64
			for i, r := range ports.Replicas {
				r.OnReply = func(p *reply.Reply) bool {
					last.Store(p.Ordinal)
					p.Result = []byte(test.ordered(p.Ordinal))
					return true
				}
				r.OnQuery = func(_ clientwire.Query, a clientwire.Answer, say func(clientwire.Answer)) {
					if a.Result = []byte(test.answer(last.Load())); i >= test.confirming {
						a.Status, a.Result = clientwire.NoQuery, nil
					}
					say(a)
				}
			}
			r, err := receipt.Query(t.Context(), dialPorts(t, ports, true), []byte("q"))
			if !errors.Is(err, test.want) || (r == nil) != (err != nil) || ports.Executed() != test.executed {
				t.Errorf("%+v, %v; %d executed", r, err, ports.Executed())
			}
		})
	}
}

func TestQueryNeedsReceiptsAndClientKey(t *testing.T) {
	for remedy, receipts := range map[string]bool{"set Receipts": false, "--add-client": true} {
		vtime.Run(t, remedy, func(t *testing.T) {
			ports := gatewaytest.New(t, group.MustNew(1, 0), func(_ group.ID, cfg *gateway.Config) {
				cfg.AdmitReader = func(wire.ClientID) bool { return true }
				cfg.Admit = func(wire.ClientID) bool { return !receipts }
			})
			for _, r := range ports.Replicas {
				r.OnQuery = func(_ clientwire.Query, a clientwire.Answer, say func(clientwire.Answer)) { say(a) }
			}
			conn := dialPorts(t, ports, receipts)
			_, err := receipt.Query(t.Context(), conn, []byte("q"))
			if !strings.Contains(fmt.Sprint(err), remedy) || errors.Is(err, client.ErrNotAdmitted) != receipts {
				t.Errorf("got %v", err)
			}
			if ports.Executed() != 0 {
				t.Error("the query was ordered")
			}
		})
	}
}

func dialPorts(t *testing.T, ports *gatewaytest.Cluster, receipts bool) *client.Client {
	c := historyAt(8).epochs[0]
	c.ID = ports.ID
	for i, r := range ports.Replicas {
		c.Replicas[i].ClientAddress = r.Address
	}
	cfg := client.FromCluster(c, gatewaytest.Key("alice"))
	cfg.Receipts = receipts
	conn := must(client.Dial(t.Context(), cfg))
	t.Cleanup(func() { conn.Close() })
	return conn
}
