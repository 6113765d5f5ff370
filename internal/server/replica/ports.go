package replica

import (
	"bufio"
	"net"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/sys/quota"
	"github.com/primebft/prime/transport/mesh"
)

// ports is what the connections to a replica's client and peer ports share in one epoch.
type ports struct {
	operators *operator.Server
	listed    map[[32]byte]role // the keys in the configuration
	open      bool              // every key is a client or a reader
	digest    [32]byte          // of the configuration, which takes too long to compute for each request
	pacer     *quota.Pacer      // nil without network.uplink_bits
	links     *mesh.Mesh        // owns the peer port; nil with another transport
}

// role is why the configuration lists a key.
type role uint8

const (
	unlistedKey role = iota
	peerKey
	admittedKey // of a client, a reader or this replica
)

// newPorts returns the ports of an epoch. uplink may be nil.
func newPorts(cfg config.Config, uplink reader.Uplink) ports {
	cluster := cfg.Cluster
	p := ports{operators: operator.NewServer(cluster), listed: map[[32]byte]role{}, digest: cluster.Digest(),
		open: cluster.AnyClient || cluster.AnyReader}
	for _, r := range cluster.Replicas {
		p.listed[[32]byte(r.PublicKey)] = peerKey
		if r.ID == cfg.Node.ID {
			p.listed[[32]byte(r.PublicKey)] = admittedKey
		}
	}
	for _, keys := range [][][32]byte{cluster.Clients, cluster.Readers} {
		for _, key := range keys {
			p.listed[key] = admittedKey
		}
	}
	p.links, _ = uplink.(*mesh.Mesh)
	p.pacer = quota.NewPacer(cfg.Node.Network.UplinkBits, func(bytes int) time.Duration {
		if uplink == nil {
			return 0
		}
		return uplink.Charge(0, bytes)
	})
	return p
}

// paced reports whether the answers to a key count against the uplink. Admitted keys may be on the local network.
func (p ports) paced(key wire.ClientID) bool {
	return p.listed[key] == peerKey || p.listed[key] == unlistedKey && !p.open
}

// serveClientPort answers an operator connection at the client port.
func (m member) serveClientPort(conn net.Conn) { m.serve(conn, quota.Address) }

// servePeerPort answers one at the peer port. That port admits only the addresses of replicas, so a replica whose new
// key is not listed yet does not share a quota with unauthenticated peers.
func (m member) servePeerPort(conn net.Conn) { m.serve(conn, quota.ListedAddress) }

// serve answers a connection of gateway.Asked. unlisted returns the party to charge if its key is not listed.
func (m member) serve(conn net.Conn, unlisted func(net.Addr) quota.Party) {
	request := conn.(*gateway.RequestConn)
	if err := m.ports.operators.Serve(conn, m, m.ports.meter(request, unlisted), request.Gone); err != nil {
		m.replica.opening.Log.Debug("operator connection closed", "address", conn.RemoteAddr(), "why", err)
	}
}

// answerIdle is gateway.Config.AnswerIdle.
func (m member) answerIdle(conn *gateway.RequestConn, in *bufio.Reader) (session bool, err error) {
	return m.ports.operators.ServeIdle(conn, in, m, m.ports.meter(conn, quota.Address), conn.Gone)
}

// meter sets the pace of a connection in this epoch, and returns the party to charge.
func (p ports) meter(request *gateway.RequestConn, unlisted func(net.Addr) quota.Party) quota.Party {
	party := unlisted(request.RemoteAddr())
	key, err := clientwire.PeerKey(request.ConnectionState())
	if err == nil && p.listed[key] != unlistedKey {
		party = quota.Key(key)
	}
	if err != nil || p.paced(key) {
		request.Pace(p.pacer, party)
	} else {
		request.Pace(nil, party)
	}
	return party
}
