package control

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/internal/sys/unixsock"
	"github.com/primebft/prime/internal/sys/vnet"
)

// Replica is what the control socket needs of a replica.
type Replica interface {
	// Info describes the replica; it does not change.
	Info() Info
	// Submit hands in an update of the replica's own client and calls done exactly once, from any goroutine; done does not
	// block. Updates are handed in in the order of the calls. When ctx ends, nobody is interested in the result any more.
	Submit(ctx context.Context, u Update, done func(Result, error))
	// Watch calls emit with consecutive records from the first of ordinal from (0: the next that is executed) until ctx
	// ends or emit fails. It keeps nothing for a caller that is slow: when the next record is no longer held, it
	// returns a Failure with code Gone. Records are valid during the call.
	Watch(ctx context.Context, from uint64, emit func([]app.Record) error) error
	// Status is the replica's state, to be encoded as JSON.
	Status() (any, error)
}

// Starter is a Replica whose first start an operator can confirm.
type Starter interface {
	// FirstStart lets a replica that waits for this statement start as a new one. It returns a message for the operator.
	FirstStart() (string, error)
}

// Update is what Submit hands in.
type Update struct {
	Payload []byte // belongs to the replica
	Seq     uint64 // its number, if it may have been handed in before; else 0
	// Note is called with its number before it can take effect, before Submit returns; if that fails, it is not handed in.
	// nil: nobody wants to know.
	Note func(seq uint64) error
}

// MaxClients is how many clients the control socket serves at once.
const MaxClients = 64

// Limits in time of what is done to clients that do nothing.
const (
	helloTimeout  = 5 * time.Second        // from connecting to Hello
	numberTimeout = 5 * time.Second        // to take the number of an update
	flushTimeout  = time.Second            // for the last answers when the replica stops
	hangupPoll    = 250 * time.Millisecond // between two tests whether a client has left
)

// Server serves the control socket of one replica.
type Server struct {
	replica  Replica
	listener *unixsock.Listener
	ctx      context.Context
	cancel   context.CancelFunc
	wg       sync.WaitGroup

	mu      sync.Mutex
	conns   map[*conn]struct{}
	refused uint64
	done    bool
}

// Serve opens the control socket in folder and serves it until Close.
func Serve(folder string, replica Replica, log *slog.Logger) (*Server, error) {
	l, err := unixsock.Listen(folder, SocketName)
	if err != nil {
		return nil, fmt.Errorf("control socket: %w", err)
	}
	l.Log = log
	s := &Server{replica: replica, listener: l, conns: make(map[*conn]struct{})}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.wg.Go(func() { s.listener.Serve("control socket", s.ctx.Done(), s.admit) })
	return s, nil
}

// Close answers what has a result, ends every conversation and removes the socket. The replica has been closed before, so
// that every update has its outcome.
func (s *Server) Close() error {
	s.mu.Lock()
	if s.done {
		s.mu.Unlock()
		return nil
	}
	s.done = true
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	err := s.listener.Close()
	for _, c := range conns {
		c.stop()
	}
	s.cancel()
	s.wg.Wait()
	return err
}

// Connections says how full the limit of clients is.
func (s *Server) Connections() health.Connections {
	s.mu.Lock()
	defer s.mu.Unlock()
	return health.Connections{Kind: "control", Open: len(s.conns), Limit: MaxClients, Refused: s.refused}
}

// admit starts a conversation, unless there are too many.
func (s *Server) admit(sock vnet.Stream) {
	c := newConn(s, sock)
	s.mu.Lock()
	full, done := len(s.conns) >= MaxClients, s.done
	if full {
		s.refused++
	} else if !done {
		s.conns[c] = struct{}{}
	}
	s.mu.Unlock()
	if done {
		_ = sock.Close()
		return
	}
	if full {
		// The socket is new, so the few bytes fit its buffer and nothing waits.
		_ = sock.SetWriteDeadline(time.Now().Add(flushTimeout))
		f := Failure{Code: Busy, Text: fmt.Sprintf("the control socket serves %d clients already: close one of them",
			MaxClients)}
		_, _ = sock.Write(answer{kind: kindFailure, failure: f}.append(nil))
		_ = sock.Close()
		return
	}
	s.wg.Go(func() {
		c.serve(s.ctx)
		s.mu.Lock()
		delete(s.conns, c)
		s.mu.Unlock()
	})
}
