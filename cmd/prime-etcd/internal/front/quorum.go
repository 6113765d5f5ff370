package front

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/primebft/prime/follow"
)

// statusAge is how old the follower's status may be when a call uses it. Asking takes the follower's lock.
const statusAge = 100 * time.Millisecond

// standing is what the front knows of its place in the cluster. To etcd's clients, a front that reaches a quorum of
// replicas has a leader.
type standing struct {
	ask     func() follow.Status
	last    atomic.Pointer[sample]
	passed  atomic.Bool // a barrier has, since the last probe
	stalled atomic.Bool // the last probe's barrier has not, nor any since

	mu      sync.Mutex
	streams map[context.Context]context.CancelCauseFunc // that are to end without a leader
	wanted  chan struct{}                               // there is such a stream
}

type sample struct {
	follow.Status
	at        time.Time
	connected int
	quorum    bool
}

func (st *standing) init(ask func() follow.Status) {
	st.ask, st.streams, st.wanted = ask, map[context.Context]context.CancelCauseFunc{}, make(chan struct{}, 1)
	st.now()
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

func (st *standing) hasLeader() bool {
	return !st.stalled.Load() && (st.recent().quorum || st.now().quorum)
}

// whileLeader returns a context that ends with ErrGRPCNoLeader as its cause when the quorum is lost.
func (st *standing) whileLeader(parent context.Context) (ctx context.Context, release func()) {
	ctx, end := context.WithCancelCause(parent)
	st.mu.Lock()
	st.streams[ctx] = end
	st.mu.Unlock()
	select {
	case st.wanted <- struct{}{}:
	default:
	}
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

// probeQuorum takes barriers while a stream wants to know that it is not cut off: connections that are silent look
// as good as any. Without such a stream it does nothing.
func (s *Server) probeQuorum() {
	st := &s.standing
	for {
		var due <-chan time.Time
		wanted := st.wanted
		if st.needsProbes() {
			due, wanted = time.After(s.limits.probe), nil
		}
		select {
		case <-s.life.Done():
			return
		case <-wanted:
			continue
		case <-due:
		}
		if st.passed.Swap(false) {
			continue
		}
		patience := s.limits.quorum
		if !st.now().quorum { // it is enough for connections that were lost to come back
			patience = min(patience, s.limits.probe)
		}
		ctx, cancel := context.WithTimeout(s.life, patience)
		err := s.store.Barrier(ctx)
		cancel()
		switch {
		case err != nil && s.life.Err() == nil:
			if !st.stalled.Load() {
				s.o.Log.Warn("no quorum: streams that require a leader are ended", "error", err)
			}
			st.stall()
		case err == nil && st.stalled.Swap(false):
			s.o.Log.Info("quorum restored")
		}
	}
}

// barrier returns when the store has all that any client was told before.
func (s *Server) barrier(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, s.limits.request)
	defer cancel()
	if err := s.store.Barrier(limited); err != nil {
		return whoseTimeout(ctx, limited, err)
	}
	if st := &s.standing; !st.passed.Load() || st.stalled.Load() {
		st.passed.Store(true)
		st.stalled.Store(false)
	}
	return nil
}
