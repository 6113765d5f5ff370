package memberloop

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"errors"
	"sync"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/rpc/operator"
)

// Requests asks other replicas the questions of a membership.Member.
type Requests struct {
	Own   crypto.Signer   // proves who asks
	Asker *operator.Asker // nil: others are asked at their ports for clients alone

	mu     sync.Mutex
	sign   func([]byte) ([]byte, error) // with the replica's permanent key; nil: it has not wanted a new key yet
	closed bool
	idle   map[membership.Peer]*operator.Conn // one of each replica that was asked lately
}

// SignWith says how the replica signs with its permanent key, which it needs if it asks for a new key. Other questions
// may be under way.
func (q *Requests) SignWith(sign func([]byte) ([]byte, error)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sign = sign
}

// Ask asks one question, and returns the answer, or why there is none.
func (q *Requests) Ask(ctx context.Context, r *membership.Request) membership.Answer {
	ctx, cancel := context.WithTimeout(ctx, r.Patience)
	defer cancel()
	c, sign := q.take(&r.To)
	if c != nil {
		if a := request(ctx, c, r, sign); a.Err == nil || !c.Broken() {
			q.give(&r.To, c)
			return a
		}
		c.Close() // the replica has begun another epoch since, or has been started again
	}
	c, err := q.dial(ctx, &r.To)
	if err != nil {
		return membership.Answer{Err: err}
	}
	a := request(ctx, c, r, sign)
	if c.Broken() {
		c.Close()
	} else {
		q.give(&r.To, c)
	}
	return a
}

// take is a connection that has been used before, nil if there is none, and what signs with the permanent key.
func (q *Requests) take(p *membership.Peer) (*operator.Conn, func([]byte) ([]byte, error)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	c := q.idle[*p]
	delete(q.idle, *p)
	return c, q.sign
}

// dial is a new connection.
func (q *Requests) dial(ctx context.Context, p *membership.Peer) (*operator.Conn, error) {
	a := operator.PeerAddress(q.Asker, p.Links, p.Clients, ed25519.PublicKey(p.Key))
	return a.Dial(ctx, q.Own)
}

// give keeps a connection for the next question.
func (q *Requests) give(p *membership.Peer, c *operator.Conn) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		c.Close()
		return
	}
	if q.idle == nil {
		q.idle = map[membership.Peer]*operator.Conn{}
	}
	if other := q.idle[*p]; other != nil {
		other.Close()
	}
	q.idle[*p] = c
}

// Close closes the connections that nobody uses.
func (q *Requests) Close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, c := range q.idle {
		c.Close()
	}
	q.idle, q.closed = nil, true
}

// request asks one question of a Member.
func request(ctx context.Context, c *operator.Conn, r *membership.Request, sign func([]byte) ([]byte, error)) (
	a membership.Answer) {
	switch r.Topic {
	case membership.AskReport:
		var report membership.Report
		report, a.Err = c.State(ctx)
		a.Report = &report
	case membership.AskNext:
		a.Changes, a.Err = c.Next(ctx, r.Epoch)
	case membership.AskChain:
		a.Changes, a.Err = c.Chain(ctx, r.Epoch)
	case membership.AskFind:
		var d *reconfig.Document
		if d, a.Err = c.Find(ctx, r.Change); d != nil {
			a.Changes = []*reconfig.Document{d}
		}
	case membership.AskVote:
		a.Vote, a.Err = c.Renew(ctx, r.Renewal, sign)
	case membership.AskDecision:
		_, a.Err = c.Decide(ctx, r.Decision)
	case membership.AskReset:
		a.Notice, a.Err = c.Reset(ctx, r.Epoch, r.Notice)
	default:
		a.Err = errors.New("unknown request")
	}
	return a
}
