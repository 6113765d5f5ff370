package watch

import (
	"bytes"
	"container/list"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"google.golang.org/protobuf/proto"

	"github.com/primebft/prime/cmd/prime-etcd/internal/segments"
	"github.com/primebft/prime/internal/sys/chans"
)

// watch is one of a client's watches.
type watch struct {
	segments.Filter
	subscription

	id       int64         // the client's name for it
	rangeEnd []byte        // as the client has sent it
	start    int64         // as the client asked for it
	next     int64         // no event before this revision is left to report
	turn     *list.Element // its place in the backlog, or nil

	recent map[[32]byte]mvcc.Revision // last puts by the hash of their key, while it reads history with previous values

	previous, fragments, wantsProgress bool

	live bool // its notices have all events that it has not reported
	busy bool // it has had events since the last round of notifications
	over bool // cancelled or compacted; as in etcd, a compacted watch keeps its id until the client cancels it
}

func (w *watch) weight() int { return 1 + (len(w.Key)+len(w.End))>>10 }

// stream is the watches of one call.
type stream struct {
	s       *Server
	client  pb.Watch_WatchServer
	library library
	stalled *time.Timer // runs while a response is being sent

	Source
	queue  *queue
	behind backlog

	rightsChanged <-chan struct{} // closed if rights have changed since the last recheck
	authenticated bool            // the stream's credentials have been valid

	held     map[*watch]bool // watches that await a barrier; true if the one in flight began after their request
	barrier  <-chan error    // the result of that barrier; nil if none is in flight
	deferred atomic.Int64    // unanswered progress requests that arrived while watches were held

	byID   map[int64]*watch
	nextID int64
	weight int
	active int // watches that are not over
}

func newStream(s *Server, client pb.Watch_WatchServer, stalled *time.Timer) *stream {
	streamsGauge.Inc()
	return &stream{s: s, client: client, stalled: stalled, Source: s.o.Store(), byID: map[int64]*watch{},
		held: map[*watch]bool{}, queue: &queue{ready: make(chan struct{}, 1)}, library: libraryOf(client.Context())}
}

func (st *stream) close() {
	for _, w := range st.byID {
		st.remove(w)
	}
	streamsGauge.Dec()
}

// send sends a response, within Options.SendTimeout.
func (st *stream) send(r *pb.WatchResponse) error {
	st.stalled.Reset(st.s.o.SendTimeout)
	defer st.stalled.Stop()
	return st.client.Send(r)
}

// drain sends the events that are queued, and returns how far that has brought the live watches.
func (st *stream) drain() (position, error) {
	notices, at := st.KV.take(st.queue)
	if err := st.recheckIfChanged(); err != nil {
		return at, err
	}
	for i, n := range notices {
		notices[i] = notice{} // releases the events
		w := n.watch
		if !w.live || n.revision < w.next {
			continue
		}
		if w.next = n.revision; n.commit != nil {
			events := n.commit.selected(&w.Filter)
			for j := 0; w.previous && j < len(events); j++ {
				events[j] = st.withPrevious(events[j])
			}
			sent, err := st.report(w, events, n.revision)
			if err != nil {
				return at, err
			}
			if sent {
				w.next++
				continue
			}
		}
		st.KV.unsubscribe(w)
		st.behind.add(w)
	}
	return at, nil
}

// move continues in the store that has replaced this one. That may have other users: an import brings some.
func (st *stream) move() error {
	at, err := st.drain()
	if err != nil {
		return err
	}
	for _, w := range st.byID {
		if w.live {
			w.next = max(w.next, at.revision+1)
		}
		st.detach(w)
	}
	st.Source, st.queue = st.s.o.Store(), &queue{ready: make(chan struct{}, 1)}
	for _, w := range st.byID {
		if _, held := st.held[w]; !w.over && !held {
			st.resume(w)
		}
	}
	return st.recheck()
}

func (st *stream) isReplaced() bool {
	return chans.Closed(st.Replaced)
}

// detach stops the events of a watch.
func (st *stream) detach(w *watch) {
	w.live, w.recent = false, nil
	st.KV.unsubscribe(w)
	st.behind.remove(w)
}

// finish stops the events of a watch permanently.
func (st *stream) finish(w *watch) {
	if !w.over {
		st.active--
	}
	w.over = true
	st.detach(w)
}

func (st *stream) remove(w *watch) {
	st.finish(w)
	delete(st.byID, w.id)
	delete(st.held, w)
	st.weight -= w.weight()
	st.s.weight.Add(-int64(w.weight()))
	watchesGauge.Dec()
}

func (st *stream) handle(r request) error {
	if r.fresh {
		st.release(true)
	}
	if st.isReplaced() {
		if err := st.move(); err != nil {
			return err
		}
	}
	at, err := st.drain()
	if err != nil {
		return err
	}
	switch {
	case r.GetCreateRequest() != nil:
		refusal, err := st.permit(r.GetCreateRequest())
		if err != nil {
			return err
		}
		now := st.KV.Rev()
		answer := &pb.WatchResponse{Header: st.s.o.Header(now), Created: true}
		if refusal == nil {
			answer.WatchId, refusal = st.create(r.GetCreateRequest(), now)
		}
		if refusal != nil {
			answer.WatchId = noWatch
			return st.sendRefusal(answer, refusal)
		} else if !r.fresh {
			st.hold(st.byID[answer.WatchId])
		}
		return st.send(answer)
	case r.GetCancelRequest() != nil:
		if w := st.byID[r.GetCancelRequest().WatchId]; w != nil {
			st.remove(w)
			return st.send(&pb.WatchResponse{Header: st.s.o.Header(st.KV.Rev()), WatchId: w.id, Canceled: true})
		}
	case r.GetProgressRequest() != nil && len(st.held) > 0:
		st.deferred.Add(1)
	case r.GetProgressRequest() != nil && st.behind.Len() == 0: // as in etcd, only if all are current
		return st.sendProgress(at)
	}
	return nil
}

func (st *stream) sendProgress(at position) error {
	if !at.begun {
		return nil
	}
	return st.send(&pb.WatchResponse{Header: st.s.o.Header(at.revision), WatchId: noWatch})
}

func (st *stream) create(r *pb.WatchCreateRequest, now int64) (id int64, err error) {
	w := newWatch(r, now)
	if w.id != 0 && st.byID[w.id] != nil {
		return 0, mvcc.ErrWatcherDuplicateID
	}
	if len(w.End) > 0 && bytes.Compare(w.Key, w.End) >= 0 {
		return 0, mvcc.ErrEmptyWatcherRange
	}
	if st.weight+w.weight() > st.s.o.OfStream {
		return 0, st.tooMany("a stream has at most %d; open another stream", st.s.o.OfStream)
	}
	if st.s.weight.Add(int64(w.weight())) > int64(st.s.o.InAll) {
		st.s.weight.Add(-int64(w.weight()))
		return 0, st.tooMany("a frontend has at most %d; use another frontend", st.s.o.InAll)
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
	st.active++
	watchesGauge.Inc()
	return w.id, nil
}

func (st *stream) tooMany(format string, limit int) error {
	err := fmt.Errorf("prime-etcd: too many watches: "+format, limit)
	st.s.o.Refused(st.client.Context(), err)
	return err
}

func newWatch(r *pb.WatchCreateRequest, now int64) *watch {
	w := &watch{id: r.WatchId, rangeEnd: r.RangeEnd, start: r.StartRevision, next: r.StartRevision,
		previous: r.PrevKv, fragments: r.Fragment, wantsProgress: r.ProgressNotify}
	w.Filter = segments.Filter{Key: r.Key, End: r.RangeEnd,
		NoPuts:      slices.Contains(r.Filters, pb.WatchCreateRequest_NOPUT),
		NoDeletions: slices.Contains(r.Filters, pb.WatchCreateRequest_NODELETE)}
	if w.start == 0 {
		w.next = now + 1
	}
	switch string(w.End) { // to the store, nil is one key, and empty is all from the key on
	case "":
		w.End = nil
	case "\x00":
		w.End = []byte{}
	}
	return w
}

// notifyQuiet tells the current revision to the watches that have asked for it and have had no event.
func (st *stream) notifyQuiet() error {
	at, err := st.drain()
	for _, w := range st.byID {
		if err == nil && w.wantsProgress && !w.busy && w.live && w.start <= at.revision {
			err = st.send(&pb.WatchResponse{Header: st.s.o.Header(at.revision), WatchId: w.id})
		}
		w.busy = false
	}
	return err
}

// report sends the events of a watch up to a revision, if there are any. It does not send them if the store has been
// replaced: previous values may be missing, and the new store reports the events again.
func (st *stream) report(w *watch, events []*mvccpb.Event, revision int64) (sent bool, err error) {
	if replaced := st.isReplaced(); replaced || len(events) == 0 {
		return !replaced, nil
	}
	w.busy = true
	pendingGauge.Add(float64(len(events)))
	defer mvcc.ReportEventReceived(len(events))
	answer := &pb.WatchResponse{Header: st.s.o.Header(revision), WatchId: w.id, Events: events}
	if w.fragments {
		return true, st.sendInParts(answer, min(st.s.o.FragmentBytes(), responseBytes), true)
	}
	if events[0].Kv.ModRevision == revision || st.library == goLibrary && w.next == w.start {
		return true, st.send(answer)
	}
	return true, st.sendInParts(answer, responseBytes, false)
}

// reportCompacted ends a watch whose next revision is gone.
func (st *stream) reportCompacted(w *watch, first int64) error {
	st.finish(w)
	return st.send(&pb.WatchResponse{Header: st.s.o.Header(0), WatchId: w.id, CompactRevision: first, Canceled: true})
}

// withPrevious returns an event with its previous value. It does not modify e, which all watches of a key share.
func (st *stream) withPrevious(e *mvccpb.Event) *mvccpb.Event {
	if e.PrevKv != nil || e.Type == mvccpb.Event_PUT && e.Kv.CreateRevision == e.Kv.ModRevision || st.isReplaced() {
		return e
	}
	before, err := st.KV.Range(context.Background(), e.Kv.Key, nil, mvcc.RangeOptions{Rev: e.Kv.ModRevision - 1})
	if err != nil || len(before.KVs) == 0 { // it is compacted
		return e
	}
	return &mvccpb.Event{Type: e.Type, Kv: e.Kv, PrevKv: before.KVs[0]}
}

// sendInParts sends a response as messages that are smaller than limit, where that is possible. Fragments can end with
// any event. Other parts are responses of their own, so each has whole revisions.
func (st *stream) sendInParts(last *pb.WatchResponse, limit int, fragments bool) error {
	const framing = 8 // of an event, at most
	limit -= proto.Size(&pb.WatchResponse{Header: last.Header, WatchId: last.WatchId, Fragment: true})
	all := last.Events
	var first, size, cut, sinceCut int // the unsent events, and those after the last place at which a part can end
	for i, e := range all {
		if fragments || e.Kv.ModRevision != all[cut].Kv.ModRevision {
			cut, sinceCut = i, 0
		}
		more := proto.Size(e) + framing
		size, sinceCut = size+more, sinceCut+more
		if cut == first || size < limit {
			continue
		}
		part := &pb.WatchResponse{Header: last.Header, WatchId: last.WatchId, Events: all[first:cut], Fragment: fragments}
		if !fragments && st.library != goLibrary {
			part.Header = st.s.o.Header(all[cut].Kv.ModRevision - 1)
		}
		if err := st.send(part); err != nil {
			return err
		}
		first, size = cut, sinceCut
	}
	last.Events = all[first:]
	return st.send(last)
}
