package verified

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
)

const (
	// partTime is how long one part of a write occupies the link, before it is stretched with the round trip.
	partTime = 500 * time.Millisecond
	// classWindow is what one class may have in flight: the weight of two parts.
	classWindow = 1 << 30
)

// classLimits are the largest sizes of each class but the last, in sixteenths of a part.
var classLimits = [...]int64{1, 8, 64}

// admission shares limits.origin_rate among the writes of clients. Writes of similar size form a class, in which they
// take turns in the order of their arrival. A write waits only for the window of any other class, not for its backlog.
type admission struct {
	rate    atomic.Int64 // in bytes per second; 0 if the cluster has no limit
	classes [len(classLimits) + 1]class
}

type class struct {
	window  *semaphore.Weighted
	backlog atomic.Int64 // the bytes of admitted writes that have not been ordered
}

func newAdmission() *admission {
	a := &admission{}
	for i := range a.classes {
		a.classes[i].window = semaphore.NewWeighted(classWindow)
	}
	return a
}

// write orders a client's write, unless it cannot finish in time. A refused write has not been sent.
func (s *Store) write(ctx context.Context, request store.Request, timeout time.Duration) (proto.Message, error) {
	rate := s.writes.rate.Load()
	if rate == 0 {
		return s.executeParts(ctx, request, ordinary, s.sender.room(), timeout, nil)
	}
	duration := func(bytes int64) time.Duration { return time.Duration(bytes) * time.Second / time.Duration(rate) }
	left, carried := int64(len(request)), rate*s.Stretch(partTime).Milliseconds()/1000
	part, weight := min(carried, int64(s.sender.room())), left*classWindow/(2*carried)
	if left > carried { // two that alternate would both finish late
		weight = classWindow
	}
	i, _ := slices.BinarySearch(classLimits[:], 16*left/max(part, 1))
	c := &s.writes.classes[i]
	backlog := c.backlog.Add(left)
	defer func() { c.backlog.Add(-left) }()
	ahead, waits := duration(backlog-left), backlog > left && backlog > 2*carried

	deadline, limited := ctx.Deadline()
	switch allowed := time.Until(deadline); {
	case limited && left > 2*carried && duration(left-2*carried) > allowed:
		return nil, status.Errorf(codes.ResourceExhausted, "prime-etcd: nothing was written: the request needs %v at "+
			"the cluster's limits.origin_rate; give the client a timeout of twice that", duration(left).Round(partTime))
	case waits && (ahead > timeout || limited && duration(backlog)*3/2 > allowed): // ordering takes time, too
		return nil, etcderrors.ErrTooManyRequests
	}
	if !c.window.TryAcquire(weight) {
		turn, cancel := context.WithTimeout(ctx, timeout+2*ahead)
		defer cancel()
		if c.window.Acquire(turn, weight) != nil {
			return nil, cmp.Or(ctx.Err(), etcderrors.ErrTooManyRequests)
		}
	}
	defer c.window.Release(weight)
	return s.executeParts(ctx, request, ordinary, int(part), timeout, func(bytes int) {
		ordered := min(int64(bytes), left)
		left -= ordered
		c.backlog.Add(-ordered)
	})
}

// execute has a request of any size ordered. It is for the frontend's own requests, which are always admitted.
func (s *Store) execute(ctx context.Context, request store.Request, by way) (proto.Message, error) {
	return s.executeParts(ctx, request, by, s.sender.room(), noTimeout, nil)
}

// executeParts orders a request in parts of a size. The timeout applies to each. ordered, unless it is nil, is called
// with the size of each part that has been executed.
func (s *Store) executeParts(ctx context.Context, request store.Request, by way, size int, timeout time.Duration,
	ordered func(bytes int)) (proto.Message, error) {
	if len(request) <= size {
		o := s.executePart(ctx, request, by, timeout)
		return o.Response, o.Err
	}
	parts, err := request.Parts(rand.Uint64(), size)
	if err != nil {
		return nil, err
	}
	select {
	case s.large <- struct{}{}:
		defer func() { <-s.large }()
	case <-time.After(timeout):
		return nil, etcderrors.ErrTooManyRequests
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var linkFree <-chan time.Time
	send := func(part store.Request) <-chan store.Outcome {
		outcome := make(chan store.Outcome, 1)
		go func() { outcome <- s.executePart(ctx, part, by, timeout) }()
		linkFree = time.After(s.Stretch(partTime))
		return outcome
	}
	// The next part uses the link while a part is being ordered. If it overtakes that one, the store ignores it.
	var o store.Outcome
	var next <-chan store.Outcome
	reordered := false
	for i, part := range parts {
		current, early := next, next != nil
		if !early {
			current = send(part)
		}
		if i == len(parts)-1 || reordered {
			linkFree = nil
		}
		select {
		case o = <-current:
			next = nil
		case <-linkFree:
			next = send(parts[i+1])
			o = <-current
		}
		if early && errors.Is(o.Err, etcderrors.ErrTooManyRequests) {
			o, reordered = <-send(part), true
		}
		if o.Err != nil {
			return nil, o.Err
		}
		if ordered != nil {
			ordered(len(part))
		}
	}
	return o.Response, nil
}

// executePart orders a request that fits into an update.
func (s *Store) executePart(ctx context.Context, part store.Request, by way, timeout time.Duration) (o store.Outcome) {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	o.Response, o.Err = s.sender.submit(limited, part, by)
	if errors.Is(o.Err, store.ErrClock) { // a Byzantine replica may have held it, or time, back
		s.sender.freshen(limited)
		o.Response, o.Err = s.sender.submit(limited, part, min(max(by, urgent), forLeases))
	}
	if errors.Is(o.Err, context.DeadlineExceeded) {
		o.Err = cmp.Or(ctx.Err(), etcderrors.ErrTimeout)
	}
	return o
}
