package operator

import (
	"bufio"
	"cmp"
	"context"
	"crypto"
	"crypto/tls"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

const (
	// leaveWait is how long a search waits for a replica to end its session, before it dials.
	leaveWait = 2 * time.Second
	// idlePatience limits the wait for an answer on an idle connection, which includes the start of the next epoch.
	idlePatience = 20 * time.Second
)

// Pool has those connections of one client or follower that outlast an epoch, and lends the idle ones to its searches.
// Their owner still closes them. The zero value is ready.
type Pool struct {
	mu      sync.Mutex
	conns   []*Conn
	changed chan struct{} // closed when a connection becomes idle; nil unless a search waits
}

// InSession returns the Conn of a client's connection to an address. It can be asked after Pool.Add.
func InSession(conn *tls.Conn, in *bufio.Reader, address string) *Conn {
	c := newConn(conn, conn.NetConn(), in, address)
	c.state.Store(connInSession)
	return c
}

// Track notes a connection that becomes idle when the replica's epoch ends.
func (p *Pool) Track(c *Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns = append(slices.DeleteFunc(p.conns, func(other *Conn) bool { return other == c || other.Broken() }), c)
}

// Add notes that a connection is idle, until it is closed or admitted to a session.
func (p *Pool) Add(c *Conn) {
	c.state.CompareAndSwap(connInSession, connIdle)
	p.Track(c)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

// idle returns the idle connections, the number of all open ones, and a channel that is closed by the next Add.
func (p *Pool) idle() (idle []*Conn, open int, changed <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		if c.state.Load() == connIdle {
			idle = append(idle, c)
		}
		if !c.Broken() {
			open++
		}
	}
	if p.changed == nil {
		p.changed = make(chan struct{})
	}
	return idle, open, p.changed
}

// Dialer returns the dialer of one search, which uses idle connections where it can. If a change has begun, and the
// pool has enough connections to confirm it, the search waits briefly for each to become idle before it dials.
func (p *Pool) Dialer(key crypto.Signer, f int) succession.Dialer {
	d := poolDialer{pool: p, others: Dialer{Key: key}}
	if idle, open, _ := p.idle(); len(idle) > 0 && open > f {
		d.until = time.Now().Add(leaveWait)
	}
	return d
}

type poolDialer struct {
	pool   *Pool
	others Dialer
	until  time.Time // it does not dial earlier
}

// Dial implements succession.Dialer.
func (d poolDialer) Dial(ctx context.Context, address string) (succession.Conn, error) {
	for {
		idle, _, changed := d.pool.idle()
		if i := slices.IndexFunc(idle, func(c *Conn) bool { return c.address == address }); i >= 0 {
			key, err := clientwire.PeerKey(idle[i].conn.(*tls.Conn).ConnectionState())
			return borrowed{unpinned{&Conn{lender: idle[i]}, key[:]}}, err
		}
		if !time.Now().Before(d.until) {
			return d.others.Dial(ctx, address)
		}
		select {
		case <-changed:
		case <-time.After(time.Until(d.until)):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Prefetch requests the whole configuration of an epoch on a random idle connection that owes no answer, whose next
// session then waits for that. The channel gets the text, which is empty after an error. It is nil if there is no such
// connection.
func (p *Pool) Prefetch(epoch uint32) <-chan string {
	idle, _, _ := p.idle()
	for _, i := range rand.Perm(len(idle)) {
		select {
		case idle[i].turn <- struct{}{}:
		default:
			continue
		}
		text := make(chan string, 1)
		go func() {
			a, _ := idle[i].askDetached(context.Background(), &question{Ask: askConfiguration, After: epoch - 1}, maxFrame)
			text <- cmp.Or(a, &answer{}).Configuration
		}()
		return text
	}
	return nil
}

// borrowed is an idle connection that a search uses. It stays open when the search ends.
type borrowed struct{ unpinned }

// Close implements succession.Conn.
func (borrowed) Close() error { return nil }

// askDetached is askInTurn, but lets the request finish if ctx ends first. A search ends with the first f+1 answers,
// and would otherwise close the connections to all slower replicas.
func (c *Conn) askDetached(ctx context.Context, q *question, limit int) (*answer, error) {
	var a *answer
	done := make(chan error, 1)
	go func() {
		ctx, _, cancel := WithPatience(context.Background(), idlePatience)
		defer cancel()
		var err error
		a, err = c.askInTurn(ctx, q, limit)
		done <- err
	}()
	select {
	case err := <-done:
		return a, err
	case <-ctx.Done():
		return nil, contextError(ctx)
	}
}
