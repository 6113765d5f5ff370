// Package watch is etcd's Watch service on a store that can be replaced. A follower replaces its store when it goes on
// from a checkpoint; the watches then go on in the new one, each at the first revision that it has not reported.
package watch

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/primebft/prime/cmd/prime-etcd/internal/segments"
)

// noWatch is the id in responses that concern no watch, or all of the stream.
const noWatch = -1

// errStalled ends a stream whose client does not read. Clients resume their watches after Unavailable.
var errStalled = status.Error(codes.Unavailable, "prime-etcd: watch stream closed: the client stopped reading its "+
	"responses; resume the watches on a new stream")

// errNoWatch ends a stream whose requests have ended without a watch. The JSON gateway ends them at invalid input.
var errNoWatch = status.Error(codes.InvalidArgument, "prime-etcd: watch stream closed: it has no valid create_request")

// Source is a store.
type Source struct {
	KV       *Feed
	History  func() *segments.State // of that store, as it is now
	Replaced <-chan struct{}        // closed when it is not current any more
}

// Options are what a Server is made with.
type Options struct {
	Store func() Source // the current one
	// Barrier waits until the store has all that any client was told. Its error ends the stream.
	Barrier func(context.Context) error
	// Permit says why the caller may not read a range. Its error's text is the reason of the watch's cancellation.
	Permit func(ctx context.Context, key, end []byte) error
	// RightsChanged returns a channel that is closed when rights change, before the store executes another write.
	RightsChanged func() <-chan struct{}
	// Recheck returns an error if the caller's credentials are invalid. Otherwise it returns Permit's errors for the
	// ranges, by index.
	Recheck func(context.Context, []Range) (refusals map[int]error, err error)
	Header  func(revision int64) *pb.ResponseHeader
	// Refused is told when a watch exceeds a limit or loses its permission.
	Refused func(context.Context, error)
	// Guard runs the goroutine that reads a stream's events, and returns an error if that finds a damaged file.
	Guard func(read func() error) error

	Progress      time.Duration // between notifications to a watch that asked for them and had no event
	SendTimeout   time.Duration // for one response, after which the stream ends
	FragmentBytes func() int    // at which a response is divided, for a watch that allows it
	// OfStream and InAll limit watches. A watch counts once more for each KiB of its keys.
	OfStream, InAll int
}

// Server serves watches.
type Server struct {
	pb.UnimplementedWatchServer
	o       Options
	weight  atomic.Int64 // of all watches
	visited atomic.Int64 // entries of history that watches have looked at
}

// New makes a Server.
func New(o Options) *Server { return &Server{o: o} }

// Watch serves one stream. One goroutine owns its watches and sends. While that waits for a slow client, the watches
// overflow their queue, and later read what they have missed from history.
func (s *Server) Watch(client pb.Watch_WatchServer) error {
	stalled, done := time.NewTimer(s.o.SendTimeout), make(chan error, 1)
	stalled.Stop()
	go func() { done <- s.o.Guard(func() error { return s.serve(client, stalled) }) }()
	select {
	case err := <-done:
		if errors.Is(err, context.Canceled) {
			return rpctypes.ErrGRPCWatchCanceled
		}
		return err
	case <-stalled.C: // only the end of the call interrupts Send
		return errStalled
	}
}

func (s *Server) serve(client pb.Watch_WatchServer, stalled *time.Timer) (err error) {
	ctx, end := context.WithCancelCause(client.Context())
	defer end(nil)
	st := newStream(s, client, stalled)
	defer st.close()
	if err := st.recheck(); err != nil {
		return err
	}
	requests, lastRequest := make(chan request), make(chan struct{})
	go func() {
		if err := s.receive(ctx, st, requests); errors.Is(err, io.EOF) {
			close(lastRequest)
		} else {
			end(err)
		}
	}()
	// Clients that started together are not all notified together.
	notify := time.NewTicker(s.o.Progress + rand.N(s.o.Progress/10+1))
	defer notify.Stop()
	always := make(chan struct{})
	close(always)
	for err == nil {
		st.startBarrier(ctx)
		var behind, progress, finished <-chan struct{}
		if st.active == 0 {
			finished = lastRequest
		}
		if st.behind.Len() > 0 && !st.isReplaced() {
			behind = always
		} else if st.deferred.Load() > 0 && len(st.held) == 0 && !st.isReplaced() {
			progress = always
		}
		select {
		case <-finished: // nothing more can be sent, and some clients notice only the end of the stream
			return nil
		case <-behind:
			err = st.catchUp()
		case <-progress:
			err = st.answerProgress()
		case <-st.queue.ready:
			_, err = st.drain()
		case r := <-requests:
			err = st.handle(r)
		case err = <-st.barrier:
			if st.barrier = nil; err == nil {
				st.release(false)
			}
		case <-notify.C:
			err = st.notifyQuiet()
		case <-st.rightsChanged:
			err = st.recheck()
		case <-st.Replaced:
			err = st.move()
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	return err
}
