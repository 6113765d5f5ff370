package overlay

import (
	"crypto/ed25519"
	"crypto/tls"
	"fmt"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/transport/transporttest"
	"github.com/primebft/prime/transport/internal/identity"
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

// A node of 1.8.0 accepts only the protocol of attached replicas.
func TestProbeOfAnOlderNode(t *testing.T) {
	cert, err := identity.Certificate(nodeKey(1))
	if err != nil {
		t.Fatal(err)
	}
	l := transporttest.Listen(t)
	go func() {
		if conn, err := l.Accept(); err == nil {
			_ = tls.Server(conn, identity.Accept(cert, protocol, func(ed25519.PublicKey) bool { return false })).Handshake()
			_ = conn.Close()
		}
	}()
	node := Attachment{"tcp", l.Addr().String(), public(nodeKey(1))}
	if err := node.Probe(t.Context(), replicaKey(9), 1, 2); err != nil {
		t.Error(err)
	}
}
