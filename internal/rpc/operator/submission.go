package operator

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
)

// The three steps of submitting a forced reconfiguration (docs/adr/0031-survivors.md).
const (
	askOffer    = "offer"
	askAccept   = "accept"
	askComplete = "complete"
)

// submission answers one of the three requests.
func (c *conversation) submission(q *question, a *answer) error {
	m, ok := c.member.(Survivor)
	if !ok {
		a.Unknown = true
		return ErrOlder
	}
	c.server.work.Charge(c.party, c.server.configCost)
	if q.Ask == askComplete {
		if q.Digest == nil {
			return errors.New("the request lacks the digest of a change")
		}
		return m.Complete(*q.Digest, q.Proof)
	}
	response := c.offered.Redeem(q.Proof, time.Now())
	d, err := signed(q.Change, m)
	if err != nil {
		return err
	}
	if q.Ask == askAccept {
		a.then, err = m.Accept(d, response)
		return err
	}
	if err := m.Offer(d); err != nil {
		return err
	}
	a.Challenge = new(Digest)
	_, _ = rand.Read(a.Challenge[:]) // never fails
	c.offered = reconfig.Challenge{Nonce: *a.Challenge, Issued: time.Now()}
	return nil
}

// Offer asks whether a survivor would accept a forced reconfiguration, and returns its challenge for Accept. The error
// is ErrLater while it replays its log.
func (c *Conn) Offer(ctx context.Context, d *reconfig.Document) (nonce [32]byte, err error) {
	a, err := c.ask(ctx, &question{Ask: askOffer, Change: d.Encode()}, smallFrame)
	if err != nil {
		return nonce, err
	}
	if a.Challenge == nil {
		return nonce, errNoAnswer
	}
	return *a.Challenge, nil
}

// Accept is Survive with the response to the last challenge on this connection.
func (c *Conn) Accept(ctx context.Context, d *reconfig.Document, response []byte) error {
	_, err := c.ask(ctx, &question{Ask: askAccept, Change: d.Encode(), Proof: response}, smallFrame)
	return err
}

// Force has a survivor accept a forced reconfiguration. survivor is the key with which the connection was dialed. key
// is nil if the caller has none.
func (c *Conn) Force(ctx context.Context, d *reconfig.Document, key *reconfig.SubmissionKey,
	survivor ed25519.PublicKey) error {
	if key == nil {
		return c.Survive(ctx, d)
	}
	nonce, err := c.Offer(ctx, d)
	if err != nil {
		return err
	}
	return c.Accept(ctx, d, key.Respond(survivor, nonce))
}

// Complete gives a replica the completion of a change that it has accepted.
func (c *Conn) Complete(ctx context.Context, change [32]byte, completion []byte) error {
	_, err := c.ask(ctx, &question{Ask: askComplete, Digest: (*Digest)(&change), Proof: completion}, smallFrame)
	return err
}
