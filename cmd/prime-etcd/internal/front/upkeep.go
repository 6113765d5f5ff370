package front

import (
	"context"
	"sync"
	"time"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
)

const (
	// upkeepEvery is how often a frontend checks its entry in the member list, and the alarms.
	upkeepEvery = time.Second
	// exitTimeout limits each request that a frontend orders while it stops.
	exitTimeout = time.Second
	// sendTimeout is how long a client may leave a response of a stream unread.
	sendTimeout = time.Minute
	// watchSendTimeout is the same for watches. Their clients may pause for longer, and hold little meanwhile.
	watchSendTimeout = 10 * time.Minute
)

// upkeep is the state of a frontend's background tasks.
type upkeep struct {
	sessions *sessions
	serving  chan struct{} // closed by serve
	serve    func()        // reports that the frontend has caught up and accepts clients

	hashes *turns // of the whole store

	exitTimeout, sendTimeout time.Duration
}

// startUpkeep starts the background tasks, which end with Close.
func (s *Server) startUpkeep() {
	u := &s.upkeep
	u.sessions, u.serving = newSessions(s.o.TokenTTL, s.store.Tokens), make(chan struct{})
	u.serve = sync.OnceFunc(func() { close(u.serving) })
	u.hashes, u.exitTimeout, u.sendTimeout = newTurns(2, 64), exitTimeout, sendTimeout
	s.refusals.to = s.o.Log
	s.running.Go(s.shareTokens)
	s.running.Go(s.stayListed)
	s.running.Go(s.compactAutomatically)
	s.running.Go(s.logAlarms)
}

// shares reports whether the store's version lets frontends share token uses and the member list.
func (s *Server) shares() bool { return s.standing.recent().Cluster.ApplicationVersion >= 1 }

// share orders a request about this frontend or its tokens.
func (s *Server) share(ctx context.Context, request store.Request) error {
	ctx, cancel := context.WithTimeout(ctx, s.store.Stretch(s.limits.request))
	defer cancel()
	return s.store.Share(ctx, request)
}

// beforeExit runs the last step of a task, unless the cluster is known to be unreachable.
func (s *Server) beforeExit(step func(context.Context)) {
	if s.standing.hasLeader() {
		ctx, cancel := context.WithTimeout(context.Background(), s.upkeep.exitTimeout)
		defer cancel()
		step(ctx)
	}
}
