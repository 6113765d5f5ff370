package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/primebft/prime/internal/conf/succession"
)

// The requests for signed rosters.
const (
	askRosters       = "rosters" // the shortest chain from a trusted roster
	askStoredRosters = "ledger"  // all rosters of some epochs, with all signatures
)

const (
	rosterPage     = 1 << 20        // bytes of rosters in one answer; succession.Window of the largest rosters fit
	rosterFrame    = 2 * rosterPage // bytes of that answer
	maxRosterChain = 16 << 20       // bytes of rosters that Conn.Rosters takes from one replica
)

// RosterKeeper is a Member that serves signed rosters.
type RosterKeeper interface {
	Rosters() *succession.Ledger
}

// RosterCollector is a RosterKeeper that accepts signatures.
type RosterCollector interface {
	// OfferRoster is called with a roster from an unauthenticated peer.
	OfferRoster(succession.Signed) error
}

// rosterQuestion has the arguments of both requests.
type rosterQuestion struct {
	Trusted []byte `json:"trusted,omitempty"` // rosters: the roster at which the chain starts
	From    uint32 `json:"from,omitempty"`    // ledger: the first epoch
	To      uint32 `json:"to,omitempty"`      // the last epoch; 0 is the replica's own
	Offer   []byte `json:"offer,omitempty"`   // ledger: at most one signed roster
}

// Rosters returns the replica's shortest chain from a trusted roster to an epoch, or to the replica's own if to is 0.
// The chain is verified. It ends earlier if the replica lacks signatures, as it does for a moment after each change.
func (c *Conn) Rosters(ctx context.Context, trusted succession.Roster, to uint32) (chain succession.Chain, err error) {
	for range maxRosterChain / rosterPage {
		a, err := c.ask(ctx, &question{Ask: askRosters, Rosters: &rosterQuestion{Trusted: trusted.Encode(), To: to}},
			rosterFrame)
		if err != nil {
			return nil, err
		}
		page, err := a.parseRosters()
		if err == nil {
			trusted, err = trusted.Follow(page)
		}
		if err != nil {
			return nil, err
		}
		if len(page) > 0 && to != 0 && trusted.Epoch > to {
			return nil, fmt.Errorf("the replica returned epoch %d, but epoch %d was requested", trusted.Epoch, to)
		}
		if chain = append(chain, page...); !a.More || len(page) == 0 {
			break
		}
	}
	return chain, nil
}

// StoredRosters returns the replica's rosters of at most succession.Window epochs, unverified. It first offers the
// replica the signatures of at most one roster.
func (c *Conn) StoredRosters(ctx context.Context, from, to uint32, offer succession.Chain) (succession.Chain, error) {
	q := &question{Ask: askStoredRosters, Rosters: &rosterQuestion{From: from, To: to, Offer: offer.Encode()}}
	a, err := c.ask(ctx, q, rosterFrame)
	if err != nil {
		return nil, err
	}
	return a.parseRosters()
}

func (a *answer) parseRosters() (succession.Chain, error) {
	if len(a.Rosters) > rosterPage {
		return nil, fmt.Errorf("the replica returned %d bytes of rosters: the limit is %d", len(a.Rosters), rosterPage)
	}
	return succession.ParseChain(a.Rosters)
}

// showRosters answers both requests.
func (c *conversation) showRosters(q *question, a *answer) (err error) {
	keeper, ok := c.member.(RosterKeeper)
	if a.Unknown = !ok; a.Unknown {
		return errors.New("this replica keeps no rosters")
	}
	if q.Rosters == nil {
		return errors.New(`the request lacks the field "rosters"`)
	}
	var chain succession.Chain
	to := cmp.Or(q.Rosters.To, c.server.cluster.Epoch)
	if to == 0 { // see the function Serve
		to = c.member.State().Epoch
	}
	if q.Ask == askRosters {
		chain, err = c.shortestChain(keeper.Rosters(), q.Rosters.Trusted, to)
	} else {
		chain, err = c.storedRosters(keeper.Rosters(), q.Rosters, to)
	}
	if err != nil {
		return err
	}
	page := chain.Prefix(rosterPage)
	a.Rosters, a.More = page.Encode(), len(page) < len(chain)
	return nil
}

// reserveFor takes a slot if a chain needs a large frame. It holds no chain while it waits.
func (c *conversation) reserveFor(build func(limit int) succession.Chain) (succession.Chain, error) {
	const small = smallFrame*3/4 - 256 // JSON has base64
	if chain := build(small); len(chain.Prefix(small)) == len(chain) {
		return chain, nil
	}
	if err := c.acquireSlot(rosterFrame); err != nil {
		return nil, err
	}
	return build(rosterPage), nil
}

func (c *conversation) shortestChain(l *succession.Ledger, encoded []byte, to uint32) (succession.Chain, error) {
	trusted, err := succession.ParseRoster(encoded)
	if err != nil {
		return nil, err
	}
	n := len(c.server.cluster.Replicas)
	return c.reserveFor(func(limit int) succession.Chain {
		// The search compares the keys of each roster with those of a trusted one.
		c.server.work.Charge(c.party, l.Count(trusted.Epoch, to)*n*max(n, len(trusted.Keys)))
		return l.ShortestPart(trusted, to, limit)
	})
}

func (c *conversation) storedRosters(l *succession.Ledger, q *rosterQuestion, to uint32) (succession.Chain, error) {
	offer, err := succession.ParseChain(q.Offer[:min(len(q.Offer), smallFrame)]) // a longer one is invalid anyway
	switch collector, collects := c.member.(RosterCollector); {
	case err != nil:
	case len(offer) > 1 || q.From > to || to-q.From >= succession.Window:
		err = fmt.Errorf("invalid request: offer at most one roster, and request 1 to %d epochs", succession.Window)
	case len(offer) == 1 && collects:
		err = collector.OfferRoster(offer[0])
	}
	if err != nil {
		return nil, err
	}
	return c.reserveFor(func(int) succession.Chain { return l.Range(q.From, to) })
}
