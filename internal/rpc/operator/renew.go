package operator

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"

	"github.com/primebft/prime/internal/conf/reconfig"
)

// What a replica asks the others for that gets a new key (docs/adr/0034-renewals.md).
const (
	askChallenge = "challenge"
	askRenew     = "renew"
)

// Renewer is a Member that can vote for the renewal of another one.
type Renewer interface {
	Member
	// Renew checks a renewal, keeps it and votes for it. proof is reconfig.LiveStatement for this challenge,
	// signed. A stranger may ask, and text may be as long as MaxDocument.
	Renew(text []byte, challenge [32]byte, proof []byte) (reconfig.Vote, error)
}

// renew answers what concerns renewals; false if the question is another one.
func (c *conversation) renew(q *question, a *answer) (mine bool, err error) {
	m, ok := c.member.(Renewer)
	if !ok {
		return false, nil
	}
	switch q.Ask {
	case askChallenge:
		c.challenge = new([32]byte)
		_, _ = rand.Read(c.challenge[:]) // never fails
		a.Challenge = (*Digest)(c.challenge)
		return true, nil
	case askRenew:
		if c.challenge == nil {
			return true, errors.New("request a challenge first")
		}
		challenge := *c.challenge
		c.challenge = nil // it serves once
		v, err := m.Renew(q.Change, challenge, q.Proof)
		a.Replica, a.Signature = v.Replica, v.Signature[:]
		return true, err
	}
	return false, nil
}

// Renew asks the replica for its vote for the renewal of another one, whose permanent key signs. Whether the
// answer is a vote, reconfig.Vote.Check says.
func (c *Conn) Renew(ctx context.Context, d *reconfig.Document,
	sign func([]byte) ([]byte, error)) (reconfig.Vote, error) {
	a, err := c.ask(ctx, &question{Ask: askChallenge}, smallFrame)
	if err != nil {
		return reconfig.Vote{}, err
	}
	if a.Challenge == nil {
		return reconfig.Vote{}, errNoAnswer
	}
	proof, err := sign(reconfig.LiveStatement(d, [32]byte(*a.Challenge)))
	if err != nil {
		return reconfig.Vote{}, err
	}
	return c.vote(ctx, &question{Ask: askRenew, Change: json.RawMessage(d.Encode()), Proof: proof})
}
