package replica

import (
	"net"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/quota"
)

// ports is what the connections to a replica's client and peer ports share in one epoch.
type ports struct {
	operators *operator.Server
	listed    map[[32]byte]bool // the keys of replicas, clients and readers in the configuration
	digest    [32]byte          // of the configuration, which takes too long to compute for each request
}

func newPorts(cluster config.Cluster, programs *operator.Programs) ports {
	p := ports{operators: operator.NewServer(cluster, programs), listed: map[[32]byte]bool{}, digest: cluster.Digest()}
	for _, r := range cluster.Replicas {
		p.listed[[32]byte(r.PublicKey)] = true
	}
	for _, keys := range [][][32]byte{cluster.Clients, cluster.Readers} {
		for _, key := range keys {
			p.listed[key] = true
		}
	}
	return p
}

// serveClientPort answers an operator connection at the client port.
func (m member) serveClientPort(conn net.Conn) { m.serve(conn, quota.Address) }

// servePeerPort answers one at the peer port. That port admits only the addresses of replicas, so a replica whose new
// key is not listed yet does not share a quota with unauthenticated peers.
func (m member) servePeerPort(conn net.Conn) { m.serve(conn, quota.ListedAddress) }

// serve answers a connection of gateway.Asked. unlisted returns the party to charge if its key is not listed.
func (m member) serve(conn net.Conn, unlisted func(net.Addr) quota.Party) {
	stranger, party := conn.(*gateway.Stranger), unlisted(conn.RemoteAddr())
	if key, err := clientwire.PeerKey(stranger.ConnectionState()); err == nil && m.ports.listed[key] {
		party = quota.Key(key)
	}
	if err := m.ports.operators.Serve(conn, m, party, stranger.Gone); err != nil {
		m.replica.opening.Log.Debug("operator connection closed", "address", conn.RemoteAddr(), "why", err)
	}
}
