package operator

import (
	"context"
	"errors"

	"github.com/primebft/prime/internal/conf/reconfig"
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
