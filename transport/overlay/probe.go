package overlay

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/internal/net/relay"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/transport/internal/identity"
)

// probeProtocol is spoken at a node's port for replicas, with any key: a node admits a new member only after the
// reconfiguration. The node sends a probeAnswer, and closes the connection.
const probeProtocol = "prime-overlay-probe/1"

// probeAnswer has the replicas of a node's site, and the replicas that it reaches.
type probeAnswer struct{ Site, Present group.Set }

// acceptProbes extends the configuration of the port for replicas.
func (n *Node) acceptProbes(config *tls.Config) {
	probes := identity.Accept(config.Certificates[0], probeProtocol, func(ed25519.PublicKey) bool { return true })
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if slices.Contains(hello.SupportedProtos, probeProtocol) {
			return probes, nil
		}
		return nil, nil
	}
}

func (n *Node) answerProbe(conn *tls.Conn) {
	defer conn.NetConn().Close()
	var a probeAnswer
	n.with(func(now clock.Instant, r *relay.Relay) {
		t := n.o.Topology
		for _, id := range t.Site(t.Node(n.o.Self).Site).Replicas {
			a.Site = a.Site.With(group.ID(id))
		}
		a.Present = r.Present(now)
	})
	if conn.SetWriteDeadline(time.Now().Add(writeTime)) == nil {
		_ = binary.Write(conn, binary.LittleEndian, a) // the caller notices
	}
}

// Probe returns an error unless the node would serve a replica with this id, and now reaches at least the given number
// of replicas. The node need not know the key.
func (a Attachment) Probe(ctx context.Context, key ed25519.PrivateKey, replica, least int) error {
	cert, err := identity.Certificate(key)
	if err != nil {
		return err
	}
	var answer probeAnswer
	raw, err := a.dial(ctx)
	if err == nil {
		defer raw.Close()
		defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
		err = binary.Read(tls.Client(raw, identity.Dial(cert, a.Node, probeProtocol)), binary.LittleEndian, &answer)
	}
	switch {
	case err != nil:
		return fmt.Errorf("cannot reach the node at %s: %w; start it, or correct the firewall", a.Address, err)
	case !answer.Site.Has(group.ID(replica)):
		return fmt.Errorf("the topology of the node at %s does not list r%d at its site; give the nodes the new topology",
			a.Address, replica)
	case answer.Present.Len() < least:
		return fmt.Errorf("the node at %s reaches only %d replicas; check its links", a.Address, answer.Present.Len())
	}
	return nil
}
