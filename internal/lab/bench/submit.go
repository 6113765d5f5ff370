// Package bench puts load on a cluster and measures what becomes of it: throughput, latency, what the replicas use, and
// whether every running replica delivered what was acknowledged, in one order.
//
// All load comes from one process. In the paired model it goes over each replica's control socket, as from the application
// beside it; otherwise over the client port, as from end clients, by package client (docs/reference/performance.md has
// the measurements
// behind that choice).
package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/rpc/control"
)

// Ack is an acknowledged update: its name, and its place in the order.
type Ack struct {
	Client  [32]byte
	Seq     uint64
	Ordinal uint64
	Index   uint32
}

// Submitter is one client of the cluster. It is used by many goroutines at once.
type Submitter interface {
	// Submit sends an update, and returns a function that waits for the outcome. Both end when the submitter is closed.
	Submit(payload []byte) (outcome func() (Ack, error))
	Close() error
}

// Through is the way by which updates enter the cluster.
type Through string

// The ways into a cluster.
const (
	Socket Through = "socket" // the replica's control socket: the client is the replica itself
	Port   Through = "port"   // the client port: each client has a key of its own and asks f+1 replicas
)

// ThroughFor is the way in that fits who vouches for updates.
func ThroughFor(auth config.Auth) Through {
	if auth == config.AuthClient {
		return Port
	}
	return Socket
}

// connect makes client number i (from 0). home is the replica of the client.
func (s *Session) connect(ctx context.Context, clients Clients, i int) (_ Submitter, home int, err error) {
	c := s.Cluster
	key, listed := client.NewKey(), i < len(c.ClientKeys)
	if listed {
		key = c.ClientKeys[i]
	}
	running := c.Running()
	if c.Remote() {
		for _, r := range c.Config.Replicas {
			running = append(running, &procs.Replica{ID: r.ID})
		}
	}
	if len(running) == 0 {
		return nil, 0, errors.New("no replica is running")
	}
	if clients.Origin != 0 {
		if i = slices.IndexFunc(running, func(r *procs.Replica) bool { return r.ID == clients.Origin }); i < 0 {
			return nil, 0, fmt.Errorf("cannot submit to r%d: it is not running; name a running replica", clients.Origin)
		}
	}
	at := running[i%len(running)]
	if clients.Through == Socket {
		if shared := s.sharedSocket(at.ID); shared != nil {
			return shared, at.ID, nil
		}
		conn, err := control.Dial(ctx, at.Folder)
		if err != nil {
			return nil, 0, fmt.Errorf("r%d: %w", at.ID, err)
		}
		return socketSubmitter{conn}, at.ID, nil
	}
	if !c.Config.AnyClient && !listed {
		return nil, 0, errors.New("cluster.toml lists its clients: a benchmark through the client port needs clients = \"any\"")
	}
	cfg := client.FromCluster(c.Config, key)
	cfg.Home, cfg.Retry = at.ID, clients.Retry
	conn, err := client.Dial(ctx, cfg)
	if err != nil {
		return nil, 0, err
	}
	return portSubmitter{conn}, at.ID, nil
}

// maxSockets is how many connections the clients open to one control socket. The rest remain for the audit, for status
// requests and for operators.
const maxSockets = control.MaxClients * 3 / 4

// sharedSocket returns the connection that the next client of a replica shares, or nil if it may open its own. All
// connections submit as the replica's own client, so sharing does not change the updates.
func (s *Session) sharedSocket(home int) Submitter {
	var earlier []Submitter
	for i, c := range s.clients {
		if s.homes[i] == home {
			earlier = append(earlier, c)
		}
	}
	if len(earlier) < maxSockets {
		return nil
	}
	return earlier[len(earlier)%maxSockets]
}

type socketSubmitter struct{ conn *control.Client }

func (s socketSubmitter) Submit(payload []byte) func() (Ack, error) {
	outcome, err := s.conn.Send(payload)
	return func() (Ack, error) {
		if err != nil {
			return Ack{}, err
		}
		o := <-outcome
		return Ack{o.Result.Client, o.Result.Seq, o.Result.Ordinal, o.Result.Index}, o.Err
	}
}

func (s socketSubmitter) Close() error { return s.conn.Close() }

type portSubmitter struct{ conn *client.Client }

func (s portSubmitter) Submit(payload []byte) func() (Ack, error) {
	pending, err := s.conn.SubmitAsync(context.Background(), payload, client.FailFast())
	return func() (Ack, error) {
		if err != nil {
			return Ack{}, err
		}
		r, err := pending.Result()
		return Ack{s.conn.ID(), pending.Seq(), r.Ordinal, r.Index}, err
	}
}

func (s portSubmitter) Close() error { return s.conn.Close() }

// busy reports whether the update was refused because a queue was full: it may be tried again.
func busy(err error) bool {
	var f *control.Failure
	return errors.Is(err, client.ErrOverloaded) || errors.As(err, &f) && f.Code == control.Overloaded
}

// over reports whether nothing can be submitted by this way any more.
func over(err error) bool {
	var f *control.Failure
	switch {
	case errors.As(err, &f):
		return f.Code == control.Closed || f.Code == control.Protocol
	case errors.Is(err, client.ErrClosed):
		return true
	}
	return !errors.Is(err, client.ErrOutcomeUnknown) && !errors.Is(err, client.ErrOverloaded) &&
		!errors.Is(err, client.ErrSessionExpired)
}
