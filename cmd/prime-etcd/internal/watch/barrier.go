package watch

import (
	"context"
	"errors"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A client may have learned of later revisions or rights from another frontend, so a watch reports nothing until a
// barrier has passed that began after its request. etcd's Go client resumes its watches one at a time, and waits for
// each response. Such watches are therefore created at once, and held until a barrier that they share has passed.

// request is a client's request.
type request struct {
	*pb.WatchRequest
	fresh bool // a barrier has begun and passed since it arrived
}

// receive does what a request may have to wait for, so that the stream's other watches go on meanwhile.
func (s *Server) receive(ctx context.Context, st *stream, requests chan<- request) error {
	for first := true; ; {
		r, err := st.client.Recv()
		if errors.Is(err, io.EOF) && first {
			return errNoWatch
		} else if err != nil {
			return err
		}
		fresh := false
		if create := r.GetCreateRequest(); create != nil {
			if len(create.Key) == 0 {
				create.Key = []byte{0}
			}
			// A deferred progress request waits until no watch is held, so further held watches could starve it.
			fresh = first || st.deferred.Load() > 0 || st.library == nodeLibrary || !s.canHold(ctx, create)
			first = false
		}
		if fresh {
			if err := s.o.Barrier(ctx); err != nil {
				return err
			}
		}
		select {
		case requests <- request{r, fresh}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// canHold reports whether a watch can be created before its barrier. A stale store must neither choose the start
// revision nor refuse the watch.
func (s *Server) canHold(ctx context.Context, r *pb.WatchCreateRequest) bool {
	if r.StartRevision <= 0 {
		return false
	}
	refusals, err := s.o.Recheck(ctx, []Range{{r.Key, r.RangeEnd}})
	return err == nil && len(refusals) == 0
}

// hold stops a new watch until a later barrier has passed.
func (st *stream) hold(w *watch) {
	st.detach(w)
	st.held[w] = false
}

// startBarrier starts a barrier for the held watches, unless one is in flight.
func (st *stream) startBarrier(ctx context.Context) {
	if st.barrier != nil || len(st.held) == 0 {
		return
	}
	for w := range st.held {
		st.held[w] = true
	}
	result := make(chan error, 1)
	st.barrier = result
	go func() { result <- st.s.o.Barrier(ctx) }()
}

// release starts all held watches, or those that preceded the last startBarrier. If the barrier has brought a
// revocation, recheckIfChanged cancels them before their first event.
func (st *stream) release(all bool) {
	for w, covered := range st.held {
		if all || covered {
			delete(st.held, w)
			st.resume(w)
		}
	}
}

// answerProgress answers one deferred progress request. The response covers all watches, so all must be current.
func (st *stream) answerProgress() error {
	at, err := st.drain()
	if err != nil || st.behind.Len() > 0 {
		return err
	}
	st.deferred.Add(-1)
	return st.sendProgress(at)
}
