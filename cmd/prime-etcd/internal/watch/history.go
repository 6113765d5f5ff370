package watch

import (
	"container/list"
	"crypto/sha256"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/pkg/v3/traceutil"
	"go.etcd.io/etcd/server/v3/storage/mvcc"

	"github.com/primebft/prime/cmd/prime-etcd/internal/segments"
)

// A watch that is behind reads history in steps, without any lock that writes need. A step ends with the revision in
// which it reaches one of these limits.
const (
	stepSpan      = 50_000   // revisions looked at
	stepRevisions = 1000     // revisions reported, as in etcd
	stepBytes     = 64 << 20 // of events, with their previous values
)

// recentKeys is the number of keys whose last put a watch remembers while it reads history.
const recentKeys = 4096

// backlog is the watches of a stream that catch up from history, in turn.
type backlog struct{ list.List }

func (b *backlog) add(w *watch) {
	w.live, w.turn = false, b.PushBack(w)
	behindGauge.Inc()
}

func (b *backlog) remove(w *watch) {
	if w.turn != nil {
		b.Remove(w.turn)
		w.turn = nil
		behindGauge.Dec()
	}
}

// resume lets a watch that is not subscribed continue at w.next.
func (st *stream) resume(w *watch) {
	if w.live = st.KV.subscribe(w, st.queue) < w.next; !w.live {
		// Notices that it has received since are dropped: each is for a revision that history has, too.
		st.KV.unsubscribe(w)
		st.behind.add(w)
	}
}

// catchUp takes one step for the watch whose turn it is. A watch that reaches the end of history subscribes, and then
// reads the revisions that were written meanwhile, so it becomes current under any rate of writes.
func (st *stream) catchUp() error {
	w := st.behind.Front().Value.(*watch)
	st.behind.remove(w)
	now := st.KV.Rev()
	if err := st.step(w, now); err != nil || w.over {
		return err
	}
	if w.next <= now || st.KV.Rev()-now > stepRevisions {
		st.behind.add(w)
		return nil
	}
	for now = st.KV.subscribe(w, st.queue); w.next <= now; {
		if err := st.step(w, now); err != nil || w.over || st.isReplaced() {
			return err
		}
	}
	w.live, w.recent = true, nil
	return nil
}

// step sends the next events of a watch, up to a revision.
func (st *stream) step(w *watch, to int64) error {
	read := st.KV.Read(mvcc.ConcurrentReadTxMode, traceutil.Get(st.client.Context())) // no compaction begins meanwhile
	first, history := read.FirstRev(), st.History()
	read.End()
	if w.next < first {
		return st.reportCompacted(w, first)
	}
	visited := 0
	events, next := st.read(w, history, first, min(to, w.next+stepSpan), &visited)
	st.s.visited.Add(int64(visited))
	if err := st.recheckIfChanged(); err != nil || w.over {
		return err
	}
	if st.library != goLibrary { // some clients resume after the header's revision
		to = next - 1
	}
	sent, err := st.report(w, events, to)
	if sent {
		w.next = max(w.next, next)
	}
	return err
}

// read returns the next events of whole revisions up to one, and the first revision that it has not looked at. The
// store is compacted at first.
func (st *stream) read(w *watch, history *segments.State, first, to int64,
	visited *int) (events []*mvccpb.Event, next int64) {
	var revisions, size int
	var at int64
	filter := w.Filter
	if w.previous { // previousOf needs every change
		filter.NoPuts, filter.NoDeletions = false, false
	}
	for e := range history.Select(&filter, w.next, to, visited) {
		reported := !w.Drops(e.Tombstone)
		if reported && e.Main != at {
			if revisions >= stepRevisions || size >= stepBytes {
				return events, e.Main
			}
			at, revisions = e.Main, revisions+1
		}
		var before mvcc.Revision
		if w.previous {
			before = w.previousOf(e)
		}
		if !reported {
			continue
		}
		event := eventOf(e.Owned())
		if before.Main > 0 && before.Main < e.Main && e.Main > first {
			if old, ok := history.At(before); ok {
				event.PrevKv = eventOf(old).Kv
			}
		}
		if w.previous {
			event = st.withPrevious(event)
			size += len(event.PrevKv.GetKey()) + len(event.PrevKv.GetValue())
		}
		events, size = append(events, event), size+e.Size()
	}
	return events, to + 1
}

// previousOf records a change, and returns the revision of the put that it replaces; zero if that is not known. The
// store's index finds an old value by passing over all later revisions of the key, so asking it for each event would
// cost the square of the history.
func (w *watch) previousOf(e segments.Entry) mvcc.Revision {
	key := sha256.Sum256(e.Key) // keys may be long
	before := w.recent[key]
	if w.recent == nil || len(w.recent) >= recentKeys {
		w.recent = map[[sha256.Size]byte]mvcc.Revision{}
	}
	if w.recent[key] = e.Revision; e.Tombstone {
		delete(w.recent, key)
	}
	return before
}

func eventOf(e segments.Entry) *mvccpb.Event {
	if e.Tombstone {
		return &mvccpb.Event{Type: mvccpb.Event_DELETE, Kv: &mvccpb.KeyValue{Key: e.Key, ModRevision: e.Main}}
	}
	return &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: e.Key, Value: e.Value, CreateRevision: e.Create, ModRevision: e.Main,
		Version: e.Version, Lease: e.Lease}}
}
