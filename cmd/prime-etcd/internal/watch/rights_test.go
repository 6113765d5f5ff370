package watch

import (
	"context"
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A stream may get to an event before it gets to the change of rights that preceded the event.
func TestNoEventFollowsARevocation(t *testing.T) {
	w := newWorld(t)
	w.put("old")
	for _, start := range []int64{0, 1} { // live, and from history
		c := &client{t: t, ctx: t.Context(), responses: make(chan *pb.WatchResponse, 10)}
		st, changed := newStream(w.Server, c, time.NewTimer(time.Hour)), make(chan struct{})
		revoked, _ := st.create(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: start}, w.kv.Rev())
		kept, _ := st.create(&pb.WatchCreateRequest{Key: []byte("j"), RangeEnd: []byte("l")}, w.kv.Rev())
		w.o.Recheck = func(_ context.Context, ranges []Range) (map[int]error, error) {
			refusals := map[int]error{}
			for i, r := range ranges {
				if r.End == nil {
					refusals[i] = errors.New("denied")
				}
			}
			return refusals, nil
		}
		st.rightsChanged = changed
		close(changed)
		w.put("new")
		if start > 0 {
			if err := st.catchUp(); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := st.drain(); err != nil {
			t.Fatal(err)
		}
		if a, b := c.next(), c.next(); a.WatchId != revoked || a.CancelReason != "denied" || b.WatchId != kept ||
			len(b.Events) != 1 || len(c.responses) > 0 {
			t.Errorf("from revision %d: %v, %v, and %d more", start, a, b, len(c.responses))
		}
		st.close()
	}
}

// A checkpoint can contain a revocation, which no request then signals.
func TestRightsAreCheckedInANewStore(t *testing.T) {
	w := newWorld(t)
	first := w.kv.Feed
	w.o.Recheck = func(context.Context, []Range) (map[int]error, error) {
		if w.o.Store().KV == first {
			return nil, nil
		}
		return map[int]error{0: errors.New("denied")}, nil
	}
	c := w.connect()
	c.create(&pb.WatchCreateRequest{})
	w.replace(w.storeWith("secret"))
	if r := c.next(); r.CancelReason != "denied" {
		t.Error(r)
	}
}
