package receipt_test

import (
	"context"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/receipt"
)

// teller is a replica that is asked for changes.
type teller struct {
	operator.Member
	changes []*reconfig.Document
}

func (m teller) Chain(after uint32) []*reconfig.Document {
	return slices.DeleteFunc(slices.Clone(m.changes), func(d *reconfig.Document) bool { return d.Change.Epoch <= after })
}

// TestFetch: a liar can neither put a change into a receipt nor spoil one.
func TestFetch(t *testing.T) {
	t.Parallel()
	h := newHistory().replace(2, "n2", "alice").replace(2, "r2", "alice")
	truth, lie := h.changes, newHistory().replace(2, "x2", "alice").replace(2, "r2", "alice").changes
	unsigned := []*reconfig.Document{must(reconfig.NewDocument(truth[0].Change)), truth[1]}
	forced := func(backup *reconfig.Backup) []*reconfig.Document {
		c := truth[1].Change
		c.Survivors = &reconfig.Survivors{Ordinal: 1, Newest: 1, Digest: [32]byte{1}, Form: reconfig.FormOf(c.Next),
			Backup: backup}
		return []*reconfig.Document{must(reconfig.NewDocument(c))}
	}
	restore := forced(&reconfig.Backup{Cluster: [32]byte{9}, Time: time.Unix(1, 0)})
	for name, c := range map[string]struct {
		tell    [4][]*reconfig.Document
		changes int
		whole   bool
	}{
		"other changes":       {[4][]*reconfig.Document{lie, truth, truth, nil}, 2, true},
		"signatures left out": {[4][]*reconfig.Document{unsigned, truth, nil, nil}, 3, true},
		"false restore":       {[4][]*reconfig.Document{restore, truth[1:], truth[1:], nil}, 1, false},
		"forced change":       {[4][]*reconfig.Document{forced(nil), forced(nil), nil, nil}, 1, false},
		"joined later":        {[4][]*reconfig.Document{lie, truth[1:], truth[1:], nil}, 1, false},
	} {
		ports := gatewaytest.New(t, group.MustNew(1, 0), func(id group.ID, cfg *gateway.Config) {
			cfg.Operator = func(conn net.Conn) { _ = operator.Serve(conn, teller{changes: c.tell[id.Index()]}) }
		})
		running := h.epochs[2]
		running.Replicas = slices.Clone(running.Replicas)
		for i, r := range ports.Replicas {
			running.Replicas[i].ClientAddress = r.Address
		}
		changes, err := receipt.Fetch(context.Background(), running)
		if len(changes) != c.changes || (err == nil) != c.whole {
			t.Errorf("%s: %d changes, %v", name, len(changes), err)
		}
		r := h.receipt(3, 3, "r1", "r2")
		r.Changes = changes
		if _, err := verify(r, h.trust(1)); (err == nil) != c.whole {
			t.Errorf("%s: %v", name, err)
		}
	}
}
