package front

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
)

const (
	// messageOverhead is how much larger than the largest request a gRPC message may be. As in etcd, a request that is
	// a little too large is then refused with etcd's error.
	messageOverhead = 512 << 10
	// largestMessage is the highest value that messageLimit can have.
	largestMessage = store.MaxRequestBytes + messageOverhead
	// streamWindow is the most that a client can send on a stream before the frontend reads it.
	streamWindow = 256 << 10
	// headerBytes is the most that the headers of a request may have.
	headerBytes = 64 << 10
)

// messageLimit is the largest gRPC message that is accepted now.
func (s *Server) messageLimit() int { return s.store.View().Limits().RequestBytes + messageOverhead }

// bodyLimit is the largest JSON message that is accepted now: base64, and space for names.
func (s *Server) bodyLimit() int64 { return 2 * int64(s.messageLimit()) }

// limits are what clients can take of a front. docs/etcd/reference.md says what happens at each.
type limits struct {
	connections              int
	calls, callsOfConnection int // a stream is a call
	watches, watchesOfStream int
	renewals                 int // that are submitted and not answered
	renewalsOfStream         int // that a stream may have even if that limit is reached
	hashing, waitingToHash   int // passwords
	snapshots                int

	greeting  time.Duration // for a handshake, for headers, and for a body
	request   time.Duration // for a barrier or a write
	quorum    time.Duration // for a barrier, before the front says that it has no leader
	reconnect time.Duration // the same, if too few replicas are connected
	apply     time.Duration // the same, while a quorum responds and the store works on one ordinal
	probe     time.Duration // between barriers that ask only that
}

func usualLimits() limits {
	return limits{
		connections: 16384,
		calls:       65536, callsOfConnection: 65536,
		watches: 262144, watchesOfStream: 65536,
		renewals: 4096, renewalsOfStream: 256,
		// Hashing leaves processors to the follower.
		hashing: max(1, runtime.GOMAXPROCS(0)/2), waitingToHash: 1024,
		snapshots: 2,
		greeting:  20 * time.Second,
		request:   7 * time.Second, // etcd's, with its usual election timeout
		quorum:    4 * time.Second,
		reconnect: 3 * time.Second, // etcd ends streams after three election timeouts
		apply:     time.Minute,
		probe:     time.Second,
	}
}

// turns lets some do a thing at once, and some more wait for that.
type turns struct {
	taken chan struct{}
	here  atomic.Int64
	room  int64
}

func newTurns(atOnce, waiting int) *turns {
	return &turns{taken: make(chan struct{}, atOnce), room: int64(atOnce + waiting)}
}

func (t *turns) do(ctx context.Context, f func() error) error {
	defer t.here.Add(-1)
	if t.here.Add(1) > t.room {
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	select {
	case t.taken <- struct{}{}:
		defer func() { <-t.taken }()
		return f()
	case <-ctx.Done():
		return ctx.Err()
	}
}
