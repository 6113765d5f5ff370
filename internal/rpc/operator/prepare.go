package operator

import (
	"bufio"
	"context"
	"crypto"
	"errors"
	"fmt"
	"net/netip"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// askPrepare lets a voter or a command try a replica's new addresses before the vote.
const askPrepare = "prepare"

// prepareCost is charged for the sockets and handshakes of one such question.
const prepareCost = 256 << 10

// Preparer is a Member that can be reached as in the next epoch, before that begins.
type Preparer interface {
	// Prepare listens at the addresses that a signed change gives the replica, until release is called. overlay says
	// that the overlay network would reach the replica.
	Prepare(ctx context.Context, d *reconfig.Document) (overlay bool, release func(), err error)
	// AdmitsSource reports whether the peer port would admit an address after a signed change.
	AdmitsSource(ctx context.Context, d *reconfig.Document, from netip.Addr) bool
}

func (c *conversation) prepare(ctx context.Context, q *question, a *answer) error {
	m, ok := c.member.(Preparer)
	if a.Unknown = !ok; !ok {
		return errors.New("this replica cannot try new addresses")
	}
	d, err := signed(q.Change, c.member)
	if err != nil {
		return err
	}
	c.server.work.Charge(c.party, prepareCost+c.server.configCost)
	if q.Source {
		from, err := netip.ParseAddrPort(c.conn.RemoteAddr().String())
		if source := from.Addr().Unmap().WithZone(""); err == nil && !m.AdmitsSource(ctx, d, source) {
			a.Unlisted = source
		}
		return nil
	}
	c.unprepare()
	a.Overlay, c.prepared, err = m.Prepare(ctx, d)
	return err
}

func (c *conversation) unprepare() {
	if c.prepared != nil {
		c.prepared()
		c.prepared = nil
	}
}

// Prepare has the replica prove its key at the addresses that a change gives it, until c is closed, or for half a
// minute. overlay says that the overlay network would reach it.
func (c *Conn) Prepare(ctx context.Context, d *reconfig.Document) (overlay bool, err error) {
	a, err := c.ask(ctx, &question{Ask: askPrepare, Change: d.Encode()}, smallFrame)
	return err == nil && a.Overlay, err
}

// CheckPeerPort verifies that a replica answers at its peer address. With a change, it also verifies that the replica
// would admit this connection's source afterwards: a running port admits both epochs' addresses.
func (who *Asker) CheckPeerPort(ctx context.Context, r config.Replica, own crypto.Signer, d *reconfig.Document) error {
	cert, err := clientwire.Certificate(own)
	if err != nil {
		return err
	}
	cfg := clientwire.ClientTLS(cert, r.PublicKey)
	cfg.NextProtos = []string{clientwire.OperatorALPN}
	conn, err := (&Address{links: r.PeerAddress, asker: who}).shake(ctx, r.PeerAddress, cfg)
	if err != nil {
		return err
	}
	defer conn.NetConn().Close()
	if d == nil {
		return nil
	}
	// A port that has only the next epoch's addresses may not answer. It has checked the source before the handshake.
	c := newConn(conn, conn.NetConn(), bufio.NewReader(conn), r.PeerAddress)
	a, err := c.ask(ctx, &question{Ask: askPrepare, Change: d.Encode(), Source: true}, smallFrame)
	if err == nil && a.Unlisted.IsValid() {
		return fmt.Errorf("connections arrive there from %s, which it would not admit after the change",
			a.Unlisted.WithZone("")) // a zone may be any text
	}
	return nil
}
