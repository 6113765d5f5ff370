package reader

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
)

// newAgent makes what fetches checkpoints from the replicas of an epoch.
func (s *Session) newAgent(e *epoch) *transfer.Agent {
	return transfer.NewAgent(transfer.AgentOptions{
		Fetch: transfer.Options{N: e.group.N(), F: e.group.F(), Session: uint64(time.Now().UnixNano()), Store: s.o.Store},
		// Replicas that ask a reader for a checkpoint are answered with none.
		Serve: transfer.ServerOptions{N: e.group.N(), Store: s.none},
		Send:  func(to group.ID, frame []byte) { e.links[to.Index()].send(blocksFrame(frame)) },
		Done: func(_ transfer.Target, c *snapshot.Checkpoint) {
			s.received.Add(e.agent.Progress().Bytes)
			s.mu.Lock()
			defer s.mu.Unlock()
			e.fetched = c
			signal(s.news)
		},
		Failed: func(t transfer.Target, err error) {
			freed := s.o.cache && errors.Is(err, snapshot.ErrFull) && len(s.o.Store.List()) > 0 && s.o.Store.Only(0) == nil
			if freed || errors.Is(err, snapshot.ErrBusy) { // the agent of the epoch before is about to let go of it
				s.mu.Lock()
				defer s.mu.Unlock()
				e.wanted = nil
				return
			}
			s.end(fmt.Errorf("the checkpoint of ordinal %d cannot be fetched: %w", t.Ordinal, err))
		},
	})
}

// mostWanted is how many checkpoints are remembered beside the first: the agent ends one before it takes the newest.
const mostWanted = 1024

// fetch has the checkpoint fetched that the machine lacks, and returns one that has come; nil while none has. The
// caller holds the lock, and calls then without it.
func (s *Session) fetch() (here *snapshot.Checkpoint, named follower.Checkpoint, then func()) {
	e := s.epoch
	if here, e.fetched = e.fetched, nil; here != nil {
		at := slices.IndexFunc(e.wanted, func(c follower.Checkpoint) bool { return c.Digest == here.Digest() })
		if at >= 0 {
			named, e.wanted = e.wanted[at], nil
			return here, named, func() {}
		}
		e.wanted = nil
	}
	c, lacks := s.state.Lacks()
	switch carried := e.carried; {
	case !lacks && !s.state.KnowsCheckpoint(): // the replicas of a new epoch have yet to answer
	case lacks && carried.Ordinal != 0:
		e.carried = follower.Checkpoint{}
		return nil, c, func() { e.fetch(carried) }
	case lacks && !slices.Contains(e.wanted, c):
		if e.wanted = append(e.wanted, c); len(e.wanted) > mostWanted {
			e.wanted = slices.Delete(e.wanted, 1, 2)
		}
		return nil, c, func() { e.fetch(c) }
	case !lacks && len(e.wanted) > 0: // records have come after all
		e.wanted, e.carried = nil, follower.Checkpoint{}
		return nil, c, func() { e.agent.Passed(math.MaxUint64) }
	}
	return nil, c, func() {}
}

func targetOf(c follower.Checkpoint) transfer.Target {
	return transfer.Target{Ordinal: c.Ordinal, Digest: c.Digest}
}

// fetch passes a wanted checkpoint to the agent. The caller does not hold the lock.
func (e *epoch) fetch(c follower.Checkpoint) {
	if e.agent.Fetch(targetOf(c)); e.life.Err() != nil {
		e.agent.Passed(math.MaxUint64) // the epoch has ended meanwhile
	}
}

// target returns the wanted checkpoint that the agent is fetching or has fetched, or zero. The caller holds the lock.
func (e *epoch) target() follower.Checkpoint {
	if len(e.wanted) == 0 {
		return follower.Checkpoint{}
	}
	ordinal := e.agent.Progress().Ordinal
	at := slices.IndexFunc(e.wanted, func(c follower.Checkpoint) bool { return c.Ordinal == ordinal })
	return e.wanted[max(at, 0)]
}

// CheckpointOptions say whose checkpoint is fetched, and where to.
type CheckpointOptions struct {
	Cluster config.Cluster
	Key     crypto.Signer
	Store   *snapshot.Store
	Member  *Member // see Options
	// Fresh waits for one that has everything that any client was told before the call.
	Fresh    bool
	Least    uint64                  // it waits for one of this ordinal, or a later one
	Progress func(transfer.Progress) // is told now and then while blocks come; may be nil
	// Behind is called now and then while Fresh waits for a newer checkpoint, with the configuration that runs. It must
	// not block, and may be nil.
	Behind func(config.Cluster)
	// Certify is called now and then with the checkpoint that is being fetched, and the configuration that runs. Certified
	// reports whether that checkpoint is still of use after its epoch. Neither may block, and both may be nil.
	Certify   func(config.Cluster, transfer.Target)
	Certified func(transfer.Target) bool
	Log       *slog.Logger // nil: none
}

// ErrNoCheckpoint says that a cluster has no stable checkpoint yet.
var ErrNoCheckpoint = errors.New("the cluster has no checkpoint yet")

// progressEvery is how often Progress is told.
const progressEvery = 200 * time.Millisecond

// Checkpoint fetches the newest stable checkpoint that f+1 replicas name, and returns it with the configuration of the
// epoch in which they do.
func Checkpoint(ctx context.Context, o CheckpointOptions) (*snapshot.Checkpoint, config.Cluster, error) {
	here, _, cluster, err := awaitCheckpoint(ctx, o)
	return here, cluster, err
}

// CheckpointOrdinal is like Checkpoint, but fetches nothing and returns the checkpoint's ordinal. It needs no Store.
func CheckpointOrdinal(ctx context.Context, o CheckpointOptions) (uint64, error) {
	o.Store = nil
	_, ordinal, _, err := awaitCheckpoint(ctx, o)
	return ordinal, err
}

// awaitCheckpoint waits for a checkpoint, and fetches it if there is a Store.
func awaitCheckpoint(ctx context.Context, o CheckpointOptions) (*snapshot.Checkpoint, uint64, config.Cluster, error) {
	var newest atomic.Uint64 // stands for the application: the barrier passes when a checkpoint reaches it
	newest.Store(o.Least)
	s, err := Open(Options{Cluster: o.Cluster, Key: o.Key, Wants: follower.OnlyCheckpoint, Applied: newest.Load,
		Store: o.Store, Member: o.Member, Log: o.Log, Book: addressbook.From(ctx),
		keeps: func(c follower.Checkpoint) bool { return o.Certified != nil && o.Certified(targetOf(c)) }})
	if err != nil {
		return nil, 0, o.Cluster, err
	}
	defer s.Close()
	s.mu.Lock()
	ticket, question := follower.Ticket(0), s.state.LastQuestion()
	if o.Fresh {
		ticket = s.state.Join()
	}
	s.mu.Unlock()
	tick := time.NewTicker(progressEvery)
	defer tick.Stop()
	for {
		here, done, cluster, err := s.newest(ticket, &newest)
		if done || err != nil {
			return here, newest.Load(), cluster, err
		}
		if o.Behind != nil && s.provenBehind(ticket, question) {
			o.Behind(cluster)
		}
		select {
		case <-s.news:
		case <-tick.C:
			if p := s.Status().Transfer; o.Progress != nil && p.Ordinal != 0 {
				o.Progress(p)
			}
			s.mu.Lock()
			running, target := s.epoch.cluster, s.epoch.target()
			s.mu.Unlock()
			if o.Certify != nil && target.Ordinal != 0 {
				o.Certify(running, targetOf(target))
			}
			if o.Behind != nil && s.behind(ticket, newest.Load()) {
				o.Behind(cluster)
			}
		case <-s.Done():
			return nil, 0, cluster, s.Err()
		case <-ctx.Done():
			return nil, 0, cluster, fmt.Errorf("the newest checkpoint is %s: %w", s.standing(), ctx.Err())
		}
	}
}

// behind reports whether the checkpoint of an ordinal is not known to have what the read of a ticket waits for.
func (s *Session) behind(ticket follower.Ticket, ordinal uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state.Passed(ordinal) < ticket
}

// provenBehind is like behind for the newest checkpoint, but false until the replicas have answered since a question.
func (s *Session) provenBehind(ticket follower.Ticket, question uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, known := s.state.Lacks()
	return known && s.state.QuorumAnswered(question) && s.state.Passed(c.Ordinal) < ticket
}

// newest goes on with fetching the newest checkpoint, once that has what the read of a ticket waits for.
func (s *Session) newest(ticket follower.Ticket, ordinal *atomic.Uint64) (here *snapshot.Checkpoint, done bool,
	cluster config.Cluster, err error) {
	s.mu.Lock()
	cluster, then := s.epoch.cluster, func() {}
	defer func() { then() }()
	defer s.mu.Unlock()
	c, known := s.state.Lacks()
	if known && c.Ordinal > ordinal.Load() {
		ordinal.Store(c.Ordinal)
	}
	if !known || s.state.Passed(ordinal.Load()) < ticket || c.Ordinal < ordinal.Load() {
		return nil, false, cluster, nil
	}
	if c.Ordinal == 0 {
		return nil, false, cluster, ErrNoCheckpoint
	}
	if s.o.Store == nil {
		return nil, true, cluster, nil
	}
	here, _, then = s.fetch()
	return here, here != nil, cluster, nil
}
