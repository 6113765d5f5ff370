package memberloop

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ed25519"
	"errors"
	"sync"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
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
func (q *Requests) Ask(ctx context.Context, r *membership.Request) (a membership.Answer) {
	if r.Topic == membership.AskChain || r.Topic == membership.AskNext || r.Topic == membership.AskFind {
		return q.askDocuments(ctx, r)
	}
	ctx, cancel := context.WithTimeout(ctx, r.Patience)
	defer cancel()
	q.mu.Lock()
	sign := q.sign
	q.mu.Unlock()
	a.Err = q.with(ctx, &r.To, func(c *operator.Conn) error {
		a = request(ctx, c, r, sign)
		return a.Err
	})
	return a
}

// chainTime limits the transfer of a whole chain. The 32 MiB that a replica keeps need 56 KiB/s for that.
const chainTime = 10 * time.Minute

// errGap ends the transfer of a chain that the replica wants to trace, but that starts too late for that.
var errGap = errors.New("the peer lacks the next change")

// askDocuments allows the request's patience for each document, because a peer sends only 50 a second, and for each
// part of a large one.
func (q *Requests) askDocuments(ctx context.Context, r *membership.Request) (a membership.Answer) {
	dialing, cancel := context.WithTimeout(ctx, r.Patience)
	defer cancel()
	a.Err = q.with(dialing, &r.To, func(c *operator.Conn) (err error) {
		ctx, cancel := context.WithTimeout(ctx, chainTime)
		defer cancel()
		ctx, renew, stop := operator.WithPatience(ctx, r.Patience)
		defer stop()
		if r.Topic != membership.AskChain {
			a = request(ctx, c, r, nil)
			return a.Err
		}
		var first *reconfig.Document
		a.Changes, err = c.ChainWith(ctx, r.Epoch, func(text []byte) (*reconfig.Document, error) {
			defer renew()
			d, err := reconfig.ParseDocument(text)
			if first = cmp.Or(first, d); err == nil && r.To.Key == "" && first.Change.Epoch > r.Epoch+1 {
				return nil, errGap
			}
			return d, err
		})
		if errors.Is(err, errGap) {
			a.Changes, err = []*reconfig.Document{first}, nil
		}
		return err
	})
	return a
}

// with calls use with a connection to a peer, and again with a new one if an idle connection has broken.
func (q *Requests) with(ctx context.Context, p *membership.Peer, use func(*operator.Conn) error) error {
	if c := q.take(p); c != nil {
		if err := use(c); err == nil || !c.Broken() {
			q.give(p, c)
			return err
		}
		c.Close() // the replica has begun another epoch since, or has been started again
	}
	c, err := q.dial(ctx, p)
	if err != nil {
		return err
	}
	if err = use(c); c.Broken() {
		c.Close()
	} else {
		q.give(p, c)
	}
	return err
}

// take returns an idle connection, or nil.
func (q *Requests) take(p *membership.Peer) *operator.Conn {
	q.mu.Lock()
	defer q.mu.Unlock()
	c := q.idle[*p]
	delete(q.idle, *p)
	return c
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
	q.closed = true
	q.mu.Unlock()
	q.closeIdle()
}

func (q *Requests) closeIdle() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, c := range q.idle {
		c.Close()
	}
	q.idle = nil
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
	case membership.AskRosters:
		var trusted succession.Roster
		if trusted, a.Err = succession.ParseRoster([]byte(r.Trusted)); a.Err == nil {
			a.Rosters, a.Err = c.Rosters(ctx, trusted, r.Epoch)
		}
	case membership.AskLedger:
		a.Rosters, a.Err = c.StoredRosters(ctx, max(r.Epoch, succession.Window)-succession.Window+1, r.Epoch, nil)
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
