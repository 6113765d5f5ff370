package watch

import (
	"context"
	"sync"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/pkg/v3/traceutil"
	"go.etcd.io/etcd/server/v3/lease"
	"go.etcd.io/etcd/server/v3/storage/mvcc"

	"github.com/primebft/prime/cmd/prime-etcd/internal/segments"
	"github.com/primebft/prime/internal/sys/chans"
)

// Limits of what is queued for one stream. A watch that would exceed them continues from history.
const (
	queueBytes      = 16 << 20 // of the revisions, which streams share; the last one may exceed it
	queueNotices    = 1024
	noticesPerWatch = 4
	eventOverhead   = 192
)

// Feed is a store that tells watch streams about its writes. All writes must go through it.
//
// The watchers of package mvcc copy each event for each watch while the write holds its locks, so one range deletion
// can cost watches times keys in time and memory. A Feed queues one reference to the revision for each watch that it
// concerns. Streams select and send the events at the pace of their clients.
type Feed struct {
	mvcc.WatchableKV

	mu       sync.Mutex
	revision int64
	watches  int
	indexes  [2]index           // of the watches that report puts, and deletions
	future   map[int64]watchSet // watches that begin at a later revision, by that revision
	visited  int64              // watches that writes have looked at
}

// NewFeed wraps a store that is not being written.
func NewFeed(kv mvcc.WatchableKV) *Feed {
	return &Feed{WatchableKV: kv, revision: kv.Rev(), indexes: [2]index{newIndex(), newIndex()},
		future: map[int64]watchSet{}}
}

// Write implements mvcc.KV.
func (f *Feed) Write(trace *traceutil.Trace) mvcc.TxnWrite {
	return feedTxn{f.WatchableKV.Write(trace), f}
}

// Put implements mvcc.KV.
func (f *Feed) Put(key, value []byte, id lease.LeaseID) (revision int64) {
	txn := f.Write(traceutil.Get(context.Background()))
	defer txn.End()
	return txn.Put(key, value, id)
}

// DeleteRange implements mvcc.KV.
func (f *Feed) DeleteRange(key, end []byte) (n, revision int64) {
	txn := f.Write(traceutil.Get(context.Background()))
	defer txn.End()
	return txn.DeleteRange(key, end)
}

type feedTxn struct {
	mvcc.TxnWrite
	feed *Feed
}

// End commits and queues the revision in one step: a stream never sees a revision whose notices are still to come.
func (t feedTxn) End() {
	changes, revision := t.Changes(), t.Rev()+1
	if len(changes) == 0 {
		t.TxnWrite.End()
		return
	}
	f := t.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	t.TxnWrite.End()
	if f.revision = revision; f.watches > 0 {
		f.publish(newCommit(revision, changes))
	}
}

// commit is the events of one revision. All watches share it.
type commit struct {
	revision int64
	events   []*mvccpb.Event
	bytes    int
	byKey    segments.KeyIndex
}

func newCommit(revision int64, changes []*mvccpb.KeyValue) *commit {
	c := &commit{revision: revision, events: make([]*mvccpb.Event, len(changes))}
	for i, kv := range changes {
		if c.events[i] = (&mvccpb.Event{Kv: kv}); kv.CreateRevision == 0 {
			c.events[i].Type, c.events[i].Kv = mvccpb.Event_DELETE, &mvccpb.KeyValue{Key: kv.Key, ModRevision: revision}
		}
		c.bytes += eventOverhead + len(kv.Key) + len(kv.Value)
	}
	return c
}

// selected returns the events that a filter selects.
func (c *commit) selected(f *segments.Filter) (events []*mvccpb.Event) {
	change := func(i int) ([]byte, bool) { return c.events[i].Kv.Key, c.events[i].Type == mvccpb.Event_DELETE }
	for i := range c.byKey.Select(f, 0, len(c.events), len(c.events), change) {
		events = append(events, c.events[i])
	}
	return events
}

// notice tells a stream that a revision has events for a watch.
type notice struct {
	watch    *watch
	revision int64
	commit   *commit // nil: the queue was full, and the watch has been unsubscribed
}

// queue is the notices for one stream. The lock of the Feed guards it.
type queue struct {
	notices         []notice
	bytes           int
	watches, future int           // that are subscribed, and those of them that have not begun
	ready           chan struct{} // has a value when notices has grown
}

// subscription is the part of a watch that the lock of the Feed guards.
type subscription struct {
	queue    *queue // nil if the watch is not subscribed
	begins   int64  // its key in Feed.future, or 0
	notified int64  // the revision of its last notice
}

// publish queues a notice for each watch that a revision concerns. It visits each such watch at most twice.
func (f *Feed) publish(c *commit) {
	for w := range f.future[c.revision] {
		w.queue.future--
		w.begins = 0
		f.eachIndex(w, (*index).add)
	}
	delete(f.future, c.revision)
	var overflowed []*watch
	for kind := range f.indexes {
		f.indexes[kind].match(c.events, mvccpb.Event_EventType(kind), func(w *watch) {
			if f.visited++; w.notified != c.revision && !w.queue.push(w, c) {
				overflowed = append(overflowed, w)
			}
			w.notified = c.revision
		})
	}
	for _, w := range overflowed {
		f.remove(w)
	}
}

// push queues a notice, and reports whether there was space for the events.
func (q *queue) push(w *watch, c *commit) bool {
	n := len(q.notices)
	held := n > 0 && q.notices[n-1].commit == c
	fits := n < queueNotices+noticesPerWatch*q.watches && (held || q.bytes < queueBytes)
	q.notices = append(q.notices, notice{watch: w, revision: c.revision})
	if fits {
		if q.notices[n].commit = c; !held {
			q.bytes += c.bytes
		}
	}
	if n == 0 {
		chans.Wake(q.ready)
	}
	return fits
}

func (f *Feed) eachIndex(w *watch, do func(*index, *watch)) {
	for kind := range f.indexes {
		if !w.Drops(mvccpb.Event_EventType(kind) == mvccpb.Event_DELETE) {
			do(&f.indexes[kind], w)
		}
	}
}

// subscribe has q notified of w's events from w.next on, but only of those after the current revision, which it
// returns.
func (f *Feed) subscribe(w *watch, q *queue) (current int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	w.subscription = subscription{queue: q}
	f.watches++
	q.watches++
	if w.start <= f.revision && w.next <= f.revision+1 {
		f.eachIndex(w, (*index).add)
		return f.revision
	}
	if w.begins = w.next; f.future[w.begins] == nil {
		f.future[w.begins] = watchSet{}
	}
	f.future[w.begins][w] = struct{}{}
	q.future++
	return f.revision
}

// unsubscribe ends a subscription, if the watch has one. Its notices stay in the queue.
func (f *Feed) unsubscribe(w *watch) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if w.queue != nil {
		f.remove(w)
	}
}

func (f *Feed) remove(w *watch) {
	if w.begins == 0 {
		f.eachIndex(w, (*index).remove)
	} else {
		if delete(f.future[w.begins], w); len(f.future[w.begins]) == 0 {
			delete(f.future, w.begins)
		}
		w.queue.future--
	}
	f.watches--
	w.queue.watches--
	w.queue = nil
}

// position is how far the subscribed watches of a stream are, once it has sent the notices that came with it.
type position struct {
	revision int64
	begun    bool // there are such watches, and each has reached its start revision
}

// take empties a queue.
func (f *Feed) take(q *queue) ([]notice, position) {
	f.mu.Lock()
	defer f.mu.Unlock()
	notices := q.notices
	q.notices, q.bytes = nil, 0
	return notices, position{f.revision, q.watches > 0 && q.future == 0}
}
