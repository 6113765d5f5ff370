package operator

import (
	"context"
	"crypto/tls"
	"fmt"
	"sync"
	"time"

	"github.com/primebft/prime/internal/sys/address"
)

// A replica is asked at its port for replicas, and at that for clients. Firewalls may let replicas reach only the
// first, and other parties only the second.

const (
	// headStart is how long the first way has for itself before the other one is tried as well. It is enough for a
	// handshake between continents.
	headStart  = 250 * time.Millisecond
	mostLately = 1024 // replicas of which it is remembered which way was the good one
)

// lately has the replicas, by their address for replicas, that answered last at their port for clients.
var lately = struct {
	mu      sync.Mutex
	clients map[string]bool
}{clients: map[string]bool{}}

// ways are the addresses at which a replica may answer, the best first.
func (r *Address) ways() []string {
	if r.links == "" {
		return []string{r.Clients}
	}
	lately.mu.Lock()
	defer lately.mu.Unlock()
	if lately.clients[r.links] {
		return []string{r.Clients, r.links}
	}
	return []string{r.links, r.Clients}
}

// places are these addresses for people.
func (r *Address) places() string {
	if r.links == "" {
		return r.Clients
	}
	return r.links + " or " + r.Clients
}

// remember notes at which address a replica has answered.
func (r *Address) remember(address string) {
	if r.links == "" {
		return
	}
	lately.mu.Lock()
	defer lately.mu.Unlock()
	if address == r.links {
		delete(lately.clients, r.links)
		return
	}
	if len(lately.clients) >= mostLately {
		clear(lately.clients)
	}
	lately.clients[r.links] = true
}

// attempt is what came of one way.
type attempt struct {
	address string
	conn    *tls.Conn
	err     error
}

// reach connects by whichever way is the first to work.
func (r *Address) reach(ctx context.Context, cfg *tls.Config) (*tls.Conn, error) {
	overall := ctx
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // which ends the slower way
	tried, ways := make(chan attempt), r.ways()
	try := func() {
		address := ways[0]
		ways = ways[1:]
		go func() {
			conn, err := r.shake(ctx, address, cfg)
			select {
			case tried <- attempt{address, conn, err}:
			case <-ctx.Done():
				if err == nil {
					conn.NetConn().Close()
				}
			}
		}()
	}
	try()
	wait := headStart
	if end, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(end)/2) // the other way needs time, too
	}
	start := time.NewTimer(wait)
	defer start.Stop()
	var failed []attempt
	for under := 1; under > 0; {
		select {
		case <-start.C:
		case a := <-tried:
			if a.err == nil {
				r.remember(a.address)
				return a.conn, nil
			}
			failed = append(failed, a)
			under--
		case <-overall.Done():
			err := fmt.Errorf("no answer at %s: %w", r.places(), overall.Err())
			return nil, explain(append(failed, attempt{err: err}))
		}
		if len(ways) > 0 {
			try()
			under++
		}
	}
	return nil, explain(failed)
}

// explain says why a replica was not reached.
func explain(failed []attempt) error {
	if len(failed) == 1 {
		return failed[0].err
	}
	return fmt.Errorf("%w; %w", failed[0].err, failed[1].err)
}

// shake connects to one address of a replica.
func (r *Address) shake(ctx context.Context, at string, cfg *tls.Config) (*tls.Conn, error) {
	dial := address.Dial
	if at == r.links { // where addresses are let in that are in cluster.toml, and no others
		dial = r.asker.From.Connect
	}
	raw, err := dial(ctx, at)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { address.GiveUp(ctx, raw) })
	conn := tls.Client(raw, cfg)
	err = conn.Handshake()
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		raw.Close()
		return nil, fmt.Errorf("%s: TLS handshake: %w", at, err)
	}
	return conn, nil
}
