package replica

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/quota"
)

// Admit implements operator.Readers.
func (m member) Admit(conn net.Conn, config [32]byte) (operator.Admission, func(*bufio.Reader)) {
	request := conn.(*gateway.RequestConn)
	key, err := clientwire.PeerKey(request.ConnectionState())
	if err != nil {
		return operator.Admission{Epoch: m.cfg.Cluster.Epoch, Refused: err.Error()}, nil
	}
	drop, visit := func() { request.NetConn().Close() }, time.Duration(0)
	if until, ok := m.trials.guest(operator.Digest(key)); ok && !m.cfg.Cluster.AdmitsReader(key) {
		visit = m.timeUntil(until)
	}
	a, serve := m.readers.Admit(conn, drop, key, config, visit)
	if serve != nil {
		request.Known()
		request.Pace(nil, quota.Party{}) // package reader paces its own connections
	}
	return a, serve
}

// barriers is the replica as a reader of its own cluster, in one epoch. It connects when the first barrier is taken.
type barriers struct {
	mu       sync.Mutex
	session  *reader.Session
	closed   bool
	watching sync.WaitGroup
	ports    *portCheck // nil: questions take the same links as the protocol
}

// take takes a barrier in the session.
func (b *barriers) take(ctx context.Context, s *reader.Session) error {
	if b.ports == nil {
		return s.Barrier(ctx)
	}
	return b.ports.barrier(ctx, s)
}

// session is that of the replica's barriers; reader.ErrClosed once it leaves the epoch.
func (t *epochRuntime) session(r *Replica) (s *reader.Session, err error) {
	b := &t.barriers
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return nil, reader.ErrClosed
	}
	if b.session != nil {
		return b.session, nil
	}
	s, err = reader.Open(reader.Options{Cluster: t.cfg.Cluster, Key: t.cfg.Key, Wants: follower.OnlyMarks,
		Log:    r.opening.Log,
		Member: &reader.Member{ID: group.ID(t.cfg.Node.ID), Mark: t.node.Mark, Asker: r.opening.asker(t.cfg)},
		Applied: func() uint64 {
			ordinal, _ := t.node.Applied()
			return ordinal
		}})
	if err != nil {
		return nil, err
	}
	b.session = s
	if !r.opening.hasPeerPort(t.cfg) {
		b.ports = newPortCheck()
		b.watching.Go(func() { b.ports.run(t, s) })
	}
	b.watching.Go(func() {
		for s.Err() == nil {
			_, change := t.node.Applied()
			s.Step()
			select {
			case <-change:
			case <-s.Done():
			}
		}
	})
	return s, nil
}

// close ends the barriers with their epoch.
func (b *barriers) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed = true; b.session != nil {
		b.session.Close()
	}
	b.watching.Wait()
}

// Barrier is prime.Replica.Barrier.
func (r *Replica) Barrier(ctx context.Context) error {
	application := r.applier.Adapter()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer application.AfterFailure(cancel)()
	err := r.awaitBarrier(ctx)
	if cause := application.Err(); cause != nil && !errors.Is(err, node.ErrClosed) {
		return fmt.Errorf("%w: %w", node.ErrApplication, cause)
	}
	return err
}

func (r *Replica) awaitBarrier(ctx context.Context) error {
	for {
		t := r.epoch.Load()
		s, err := t.session(r)
		if err == nil {
			err = t.barriers.take(ctx, s)
		}
		// In a cluster without records, the barrier's ordinal is 0 and says nothing about the rows of a database.
		if unconfirmed := err == nil && r.applier.Adapter().Unconfirmed(); !unconfirmed && !errors.Is(err, reader.ErrClosed) {
			return err
		}
		select { // for the next epoch, or the first record
		case <-time.After(readyPoll):
		case <-r.ended:
			return errors.Join(node.ErrClosed, r.Err())
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
