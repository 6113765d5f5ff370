package watch

import (
	"bytes"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/pkg/v3/traceutil"
	"go.etcd.io/etcd/server/v3/storage/mvcc"

	"github.com/primebft/prime/cmd/prime-etcd/internal/segments"
)

// mvcc lets a watch catch up by decoding all later history under the lock that writes need, and again for every
// thousand revisions. So it gets only watches that are about current. The stream reads history for the others itself.
const (
	// near is how many revisions a watch may be behind in mvcc.
	near = 256
	// One step of catching up ends with the revision in which it reaches one of these.
	stepEntries   = 50_000 // looked at
	stepRevisions = 1000   // reported, as in etcd
	stepBytes     = 64 << 20
)

// resume lets a watch go on at w.next.
func (st *stream) resume(w *watch) {
	if w.next <= st.KV.Rev() {
		st.behind = append(st.behind, w)
	} else {
		_ = st.attach(w) // its range was checked
	}
}

// catchUp takes one step for the watch whose turn it is.
func (st *stream) catchUp() error {
	w := st.behind[0]
	if st.behind = st.behind[1:]; st.byID[w.id] != w {
		return nil
	}
	read := st.KV.Read(mvcc.ConcurrentReadTxMode, traceutil.Get(st.client.Context())) // no compaction begins meanwhile
	first, now, history := read.FirstRev(), read.Rev(), st.History()
	read.End()
	if w.next < first {
		return st.report(w, mvcc.WatchResponse{CompactRevision: first})
	}
	events, next := w.step(history, now)
	if len(events) > 0 {
		if err := st.report(w, mvcc.WatchResponse{Events: events, Revision: now}); err != nil {
			return err
		}
	}
	if st.isReplaced() { // the events may not have been sent
		return nil
	}
	if w.next = next; next > now && st.KV.Rev()-now < near {
		_ = st.attach(w) // its range was checked
	} else {
		st.behind = append(st.behind, w)
	}
	return nil
}

// step is the next events of whole revisions up to one, and the first revision after those that it has looked at.
func (w *watch) step(history *segments.State, to int64) (events []*mvccpb.Event, next int64) {
	var entries, revisions, size int
	var at, reported int64
	for e := range history.Since(w.next) {
		if e.Main > to {
			break
		}
		if e.Main != at && (entries >= stepEntries || revisions >= stepRevisions || size >= stepBytes) {
			return events, e.Main
		}
		if at, entries = e.Main, entries+1; !w.covers(e.Key) {
			continue
		}
		event := eventOf(e.Owned())
		if slices.ContainsFunc(w.filters, func(drops mvcc.FilterFunc) bool { return drops(event) }) {
			continue
		}
		if events, size = append(events, event), size+e.Size(); reported != at {
			reported, revisions = at, revisions+1
		}
	}
	return events, to + 1
}

func (w *watch) covers(key []byte) bool {
	if w.end == nil {
		return bytes.Equal(key, w.key)
	}
	return bytes.Compare(key, w.key) >= 0 && (len(w.end) == 0 || bytes.Compare(key, w.end) < 0)
}

func eventOf(e segments.Entry) *mvccpb.Event {
	if e.Tombstone {
		return &mvccpb.Event{Type: mvccpb.Event_DELETE, Kv: &mvccpb.KeyValue{Key: e.Key, ModRevision: e.Main}}
	}
	return &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: e.Key, Value: e.Value, CreateRevision: e.Create, ModRevision: e.Main,
		Version: e.Version, Lease: e.Lease}}
}

// take forwards a response of the store. If the client is so slow that the store has set watches aside, and they are
// far behind by now, all catch up from history instead.
func (st *stream) take(r mvcc.WatchResponse) error {
	waiting := st.changes.Chan()
	if len(waiting) >= cap(waiting)-1 && len(r.Events) > 0 && st.KV.Rev()-r.Revision > near {
		mvcc.ReportEventReceived(len(r.Events))
		return st.move()
	}
	return st.forward(r)
}

// drain forwards the responses that wait.
func (st *stream) drain() error {
	for changes, n := st.changes, len(st.changes.Chan()); n > 0 && changes == st.changes; n-- {
		if err := st.take(<-changes.Chan()); err != nil {
			return err
		}
	}
	return nil
}

// noteProgress finds out how far quiet watches are, without telling the client. If they have to go on from history,
// that is then short, and seldom compacted.
func (st *stream) noteProgress() error {
	if err := st.drain(); err != nil || st.noted == st.KV.Rev() || len(st.changes.Chan()) > 0 {
		return err
	}
	st.noted, st.silent = st.KV.Rev(), true
	defer func() { st.silent = false }()
	st.requestProgress()
	return st.drain()
}

// requestProgress has the store say where all watches are, if all are current.
func (st *stream) requestProgress() {
	if len(st.behind) == 0 {
		st.changes.RequestProgressAll()
	}
}
