package overlay

import (
	"crypto/ed25519"
	"fmt"
	"strings"
	"testing"
)

// The key is one that the node does not admit. Its site has r1 and r3, and no replica is attached.
func TestProbe(t *testing.T) {
	n := newNetwork(t, 2, 4)
	node := Attachment{"tcp", n.attach[1], public(nodeKey(1))}
	for _, x := range []struct {
		key            ed25519.PublicKey
		replica, least int
		want           string
	}{
		{node.Node, 3, 0, "<nil>"},
		{node.Node, 2, 0, "does not list r2"},
		{node.Node, 3, 1, "reaches only 0 replicas"},
		{public(nodeKey(2)), 3, 0, "cannot reach the node"},
	} {
		node.Node = x.key
		if err := node.Probe(t.Context(), replicaKey(9), x.replica, x.least); !strings.Contains(fmt.Sprint(err), x.want) {
			t.Errorf("got %v, want %q", err, x.want)
		}
	}
}
