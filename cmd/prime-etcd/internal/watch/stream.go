package watch

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"google.golang.org/protobuf/proto"
)

// watch is one of a client's watches.
type watch struct {
	id       int64        // the client's name for it
	inner    mvcc.WatchID // the store's, which is never used twice: what a cancelled watch left in the channel is known
	key, end []byte       // as the store takes them
	rangeEnd []byte       // as the client has said it
	filters  []mvcc.FilterFunc
	next     int64 // the first revision that it has not reported
	start    int64 // as the client asked for it

	previous, fragments, notified bool
	busy                          bool // it has had events since the last round of notifications
	compacted                     bool // it is over; as in etcd, it keeps its id until the client cancels it
}

func (w *watch) weight() int { return 1 + (len(w.key)+len(w.end))>>10 }

// stream is the watches of one call.
type stream struct {
	s      *Server
	client pb.Watch_WatchServer

	Source
	changes mvcc.WatchStream
	behind  []*watch // that the store does not have: they catch up from history, in turn
	noted   int64    // the revision at the last noteProgress
	silent  bool     // progress is not passed on

	byID    map[int64]*watch
	byInner map[mvcc.WatchID]*watch
	nextID  int64
	inner   mvcc.WatchID // the last that was given
	weight  int
}

func newStream(s *Server, client pb.Watch_WatchServer) *stream {
	st := &stream{s: s, client: client, byID: map[int64]*watch{}, byInner: map[mvcc.WatchID]*watch{}}
	st.Source = s.o.Store()
	st.changes = st.KV.NewWatchStream()
	return st
}

func (st *stream) close() {
	st.leave()
	st.s.weight.Add(-int64(st.weight))
}

func (st *stream) leave() {
	st.changes.Close()
	for r := range st.changes.Chan() {
		mvcc.ReportEventReceived(len(r.Events))
	}
}

// move goes on in the current store. If that is another one, it may have other users: an import brings some.
func (st *stream) move() error {
	replaced := st.isReplaced()
	st.leave()
	st.Source = st.s.o.Store()
	st.changes = st.KV.NewWatchStream()
	clear(st.byInner)
	st.behind = nil
	for _, w := range st.byID {
		if w.inner = 0; w.compacted {
			continue
		}
		var refusal error
		if replaced {
			refusal = st.s.o.Permit(st.client.Context(), w.key, w.rangeEnd)
		}
		if refusal == nil {
			st.resume(w)
			continue
		}
		st.remove(w)
		if err := st.client.Send(&pb.WatchResponse{Header: st.s.o.Header(st.KV.Rev()), WatchId: w.id, Canceled: true,
			CancelReason: refusal.Error()}); err != nil {
			return err
		}
	}
	return nil
}

func (st *stream) isReplaced() bool {
	select {
	case <-st.Replaced:
		return true
	default:
		return false
	}
}

// attach has the store report to w from w.next on.
func (st *stream) attach(w *watch) error {
	// The store tells no progress to a watch that names a revision to come. So one that is up to date names none,
	// unless a write gets in between.
	if w.start < w.next && w.next == st.KV.Rev()+1 {
		if err := st.attachAt(w, 0); err != nil || w.next == st.KV.Rev()+1 {
			return err
		}
		st.detach(w)
	}
	return st.attachAt(w, w.next)
}

func (st *stream) attachAt(w *watch, revision int64) error {
	st.inner++
	if _, err := st.changes.Watch(context.Background(), st.inner, w.key, w.end, revision, w.filters...); err != nil {
		return err
	}
	w.inner, st.byInner[st.inner] = st.inner, w
	return nil
}

func (st *stream) detach(w *watch) {
	_ = st.changes.Cancel(w.inner) // fails only for a watch that it does not have
	delete(st.byInner, w.inner)
}

func (st *stream) remove(w *watch) {
	st.detach(w)
	delete(st.byID, w.id)
	st.weight -= w.weight()
	st.s.weight.Add(-int64(w.weight()))
}

func (st *stream) handle(r request) error {
	// What waits was true of the watches that there were. A progress report for all must not reach a new one.
	err := st.drain()
	if err == nil && st.isReplaced() {
		err = st.move()
	}
	if err != nil {
		return err
	}
	switch {
	case r.GetCreateRequest() != nil:
		now := st.KV.Rev()
		answer := &pb.WatchResponse{Header: st.s.o.Header(now), Created: true}
		err := r.refusal
		if err == nil {
			answer.WatchId, err = st.create(r.GetCreateRequest(), now)
		}
		if err != nil {
			answer.WatchId, answer.Canceled, answer.CancelReason = noWatch, true, err.Error()
		}
		return st.client.Send(answer)
	case r.GetCancelRequest() != nil:
		if w := st.byID[r.GetCancelRequest().WatchId]; w != nil {
			st.remove(w)
			return st.client.Send(&pb.WatchResponse{Header: st.s.o.Header(st.KV.Rev()), WatchId: w.id, Canceled: true})
		}
	case r.GetProgressRequest() != nil:
		st.requestProgress()
	}
	return nil
}

func (st *stream) create(r *pb.WatchCreateRequest, now int64) (id int64, err error) {
	w := newWatch(r, now)
	if w.id != 0 && st.byID[w.id] != nil {
		return 0, mvcc.ErrWatcherDuplicateID
	}
	if len(w.end) > 0 && bytes.Compare(w.key, w.end) >= 0 {
		return 0, mvcc.ErrEmptyWatcherRange
	}
	if st.weight+w.weight() > st.s.o.OfStream {
		return 0, fmt.Errorf("prime-etcd: too many watches: a stream has at most %d", st.s.o.OfStream)
	}
	if st.s.weight.Add(int64(w.weight())) > int64(st.s.o.InAll) {
		st.s.weight.Add(-int64(w.weight()))
		return 0, fmt.Errorf("prime-etcd: too many watches: a frontend has at most %d", st.s.o.InAll)
	}
	st.resume(w)
	if w.id == 0 {
		for st.byID[st.nextID] != nil {
			st.nextID++
		}
		w.id = st.nextID
		st.nextID++
	}
	st.weight += w.weight()
	st.byID[w.id] = w
	return w.id, nil
}

func newWatch(r *pb.WatchCreateRequest, now int64) *watch {
	w := &watch{id: r.WatchId, key: r.Key, end: r.RangeEnd, rangeEnd: r.RangeEnd, start: r.StartRevision,
		next: r.StartRevision, previous: r.PrevKv, fragments: r.Fragment, notified: r.ProgressNotify}
	if w.start == 0 {
		w.next = now + 1
	}
	switch string(w.end) { // to the store, nil is one key, and empty is all from the key on
	case "":
		w.end = nil
	case "\x00":
		w.end = []byte{}
	}
	if slices.Contains(r.Filters, pb.WatchCreateRequest_NOPUT) {
		w.filters = append(w.filters, func(e *mvccpb.Event) bool { return e.Type == mvccpb.Event_PUT })
	}
	if slices.Contains(r.Filters, pb.WatchCreateRequest_NODELETE) {
		w.filters = append(w.filters, func(e *mvccpb.Event) bool { return e.Type == mvccpb.Event_DELETE })
	}
	return w
}

func (st *stream) notifyQuiet() {
	for _, w := range st.byID {
		if w.notified && !w.busy && !st.isReplaced() {
			st.changes.RequestProgress(w.inner)
		}
		w.busy = false
	}
}

// forward sends what the store has reported.
func (st *stream) forward(r mvcc.WatchResponse) error {
	mvcc.ReportEventReceived(len(r.Events))
	return st.report(st.byInner[r.WatchID], r)
}

// report sends a response for a watch, which is nil if there is none any more or if the response is for all.
func (st *stream) report(w *watch, r mvcc.WatchResponse) error {
	if w != nil && w.previous && !st.isReplaced() {
		r.Events = st.withPrevious(r.Events)
	}
	if st.isReplaced() { // previous values may be missing; the new store reports all this again
		return nil
	}
	answer := &pb.WatchResponse{Header: st.s.o.Header(r.Revision), WatchId: noWatch, Events: r.Events}
	switch {
	case r.WatchID == noWatch:
		for _, w := range st.byID {
			w.next = max(w.next, r.Revision+1)
		}
		if st.silent {
			return nil
		}
		return st.client.Send(answer)
	case w == nil:
		return nil
	case r.CompactRevision != 0:
		answer.CompactRevision, answer.Canceled, w.compacted = r.CompactRevision, true, true
		st.detach(w)
	case len(r.Events) == 0:
		w.next = max(w.next, r.Revision+1)
	default:
		w.next, w.busy = r.Events[len(r.Events)-1].Kv.ModRevision+1, true
	}
	if answer.WatchId = w.id; w.fragments {
		return st.sendInFragments(answer)
	}
	return st.client.Send(answer)
}

// withPrevious makes copies, since all watches of a key are given the same events.
func (st *stream) withPrevious(events []*mvccpb.Event) []*mvccpb.Event {
	events = slices.Clone(events)
	for i, e := range events {
		if e.Type == mvccpb.Event_PUT && e.Kv.CreateRevision == e.Kv.ModRevision {
			continue
		}
		before, err := st.KV.Range(context.Background(), e.Kv.Key, nil, mvcc.RangeOptions{Rev: e.Kv.ModRevision - 1})
		if err == nil && len(before.KVs) > 0 { // otherwise it is compacted
			events[i] = &mvccpb.Event{Type: e.Type, Kv: e.Kv, PrevKv: before.KVs[0]}
		}
	}
	return events
}

func (st *stream) sendInFragments(last *pb.WatchResponse) error {
	const framing = 8 // of an event, at most
	empty := proto.Size(&pb.WatchResponse{Header: last.Header, WatchId: last.WatchId, Fragment: true})
	all, first, size := last.Events, 0, empty
	for i, e := range all {
		more := proto.Size(e) + framing
		if i > first && size+more >= st.s.o.FragmentBytes {
			part := &pb.WatchResponse{Header: last.Header, WatchId: last.WatchId, Events: all[first:i], Fragment: true}
			if err := st.client.Send(part); err != nil {
				return err
			}
			first, size = i, empty
		}
		size += more
	}
	last.Events = all[first:]
	return st.client.Send(last)
}
