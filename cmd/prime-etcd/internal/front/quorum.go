package front

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"

	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/sys/chans"
)

// statusAge is how old the follower's status may be when a call uses it. Asking takes the follower's lock.
const statusAge = 100 * time.Millisecond

// standing is what the front knows of its place in the cluster. To etcd's clients, a frontend has a leader until a
// probe fails. Lost connections alone do not count, because every reconfiguration closes them all.
type standing struct {
	ask     func() follow.Status
	last    atomic.Pointer[sample]
	behind  atomic.Pointer[sample] // the first with the current applied ordinal at which a probe waited for the store
	passed  atomic.Bool            // a barrier has, since the last probe
	stalled atomic.Bool            // the last probe's barrier has not, nor any since
	lagging atomic.Bool            // the last barrier got the answers of a quorum, and then timed out waiting for the store

	ordering survey.Ordering

	mu      sync.Mutex
	streams map[context.Context]context.CancelCauseFunc // that are to end without a leader
}

type sample struct {
	follow.Status
	at        time.Time
	connected int
	quorum    bool
}

func (st *standing) init(ask func() follow.Status) {
	st.ask, st.streams = ask, map[context.Context]context.CancelCauseFunc{}
	st.stalled.Store(!st.now().quorum)
}

func (st *standing) now() *sample {
	s := &sample{Status: st.ask(), at: time.Now()}
	for _, r := range s.Replicas {
		if r.Connected {
			s.connected++
		}
	}
	g, err := s.Cluster.Group()
	s.quorum = err == nil && s.connected >= g.Quorum()
	st.last.Store(s)
	return s
}

func (st *standing) recent() *sample {
	if s := st.last.Load(); time.Since(s.at) < statusAge {
		return s
	}
	return st.now()
}

func (st *standing) epoch() uint64 { return uint64(st.recent().Cluster.Epoch) }

func (st *standing) hasLeader() bool { return !st.stalled.Load() }

// awaitLeader holds a call that requires a leader while too few replicas are connected, until they reconnect or a probe
// fails. The call is not submitted meanwhile, so ErrGRPCNoLeader means that it has had no effect.
func (st *standing) awaitLeader(ctx context.Context) error {
	for st.hasLeader() {
		if st.recent().quorum {
			return nil
		}
		if chans.Sleep(ctx, statusAge) != nil {
			return status.FromContextError(ctx.Err()).Err()
		}
	}
	return rpctypes.ErrGRPCNoLeader
}

// whileLeader returns a context that ends with ErrGRPCNoLeader as its cause when the quorum is lost.
func (st *standing) whileLeader(parent context.Context) (ctx context.Context, release func()) {
	ctx, end := context.WithCancelCause(parent)
	st.mu.Lock()
	st.streams[ctx] = end
	st.mu.Unlock()
	return ctx, func() {
		st.mu.Lock()
		delete(st.streams, ctx)
		st.mu.Unlock()
		end(nil)
	}
}

func (st *standing) needsProbes() bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	return len(st.streams) > 0 || st.stalled.Load()
}

func (st *standing) stall() {
	st.stalled.Store(true)
	st.mu.Lock()
	defer st.mu.Unlock()
	for _, end := range st.streams {
		end(rpctypes.ErrGRPCNoLeader)
	}
}

// probeQuorum takes barriers while too few replicas are connected. It also does while a stream requires a leader,
// because a silent connection looks like a working one.
func (s *Server) probeQuorum() {
	st := &s.standing
	for active := true; active; active = chans.Sleep(s.life, s.limits.probe) == nil {
		if passed := st.passed.Swap(false); st.now().quorum && (passed || !st.needsProbes()) {
			continue
		}
		switch err := s.probeOnce(); {
		case err != nil && s.life.Err() == nil:
			switch {
			case st.stalled.Load():
			case errors.Is(err, reader.ErrBehind):
				s.o.Log.Warn("streams that require a leader are ended: "+checkCopy, "error", err)
			default:
				s.o.Log.Warn("no quorum: streams that require a leader are ended", "error", err)
			}
			st.stall()
		case err == nil && st.stalled.Swap(false):
			s.o.Log.Info("a quorum of replicas is responding")
		}
	}
}

// probeOnce takes a barrier. A new epoch restarts its time limit, because it proves that the cluster has made progress.
// As in etcd, a store that is slow to apply a request, such as a large delete, still has a leader.
func (s *Server) probeOnce() error {
	for {
		before, limit := s.standing.now(), s.limits.quorum
		if !before.quorum {
			limit = s.limits.reconnect
		}
		ctx, cancel := context.WithTimeout(s.life, s.store.Stretch(limit))
		err := s.storeBarrier(ctx)
		if cancel(); errors.Is(err, reader.ErrBehind) && s.standing.applying(before, s.limits.apply) {
			return nil
		}
		if err == nil || s.standing.now().Cluster.Epoch == before.Cluster.Epoch {
			return err
		}
	}
}

// applying reports whether the store has had attested ordinals to apply since the sample before, and has been at its
// ordinal for less than limit. Otherwise the cluster or the store is stuck, and clients should try another frontend.
func (st *standing) applying(before *sample, limit time.Duration) bool {
	now := st.now()
	if now.Known <= now.Applied {
		return now.Applied > before.Applied
	}
	first := st.behind.Load()
	if first == nil || first.Applied != now.Applied {
		first = now
		st.behind.Store(now)
	}
	return now.at.Sub(first.at) < limit
}

// storeBarrier takes a barrier, and records for the log whether the local store has delayed it.
func (s *Server) storeBarrier(ctx context.Context) error {
	err := s.store.Barrier(ctx)
	if !errors.Is(err, context.Canceled) {
		s.standing.lagging.Store(errors.Is(err, reader.ErrBehind))
	}
	return err
}

// barrier returns when the store has all that any client was told before.
func (s *Server) barrier(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, s.store.Stretch(s.limits.request))
	defer cancel()
	if err := s.storeBarrier(limited); err != nil {
		return whoseTimeout(ctx, limited, err)
	}
	if st := &s.standing; !st.passed.Load() || st.stalled.Load() {
		st.passed.Store(true)
		st.stalled.Store(false)
	}
	return nil
}
