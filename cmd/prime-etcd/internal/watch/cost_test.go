package watch

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/pkg/v3/traceutil"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
)

func roomy(t *testing.T) *world {
	w := newWorld(t)
	w.o.OfStream, w.o.InAll = 1<<20, 1<<20
	return w
}

func numbered(i int) []byte { return fmt.Appendf(nil, "key%06d", i) }

// fill puts keys in one revision.
func (w *world) fill(keys int) {
	txn := w.kv.Write(traceutil.Get(context.Background()))
	for i := range keys {
		txn.Put(numbered(i), nil, 0)
	}
	txn.End()
}

// A deletion of many keys visits each watch once, and none that filters it out or has not begun. Clients that do not
// read cost one notice per watch.
func TestWriteCostsWatchesPlusEvents(t *testing.T) {
	const watches, keys = 300, 3000
	w := roomy(t)
	w.fill(keys)
	q := &queue{ready: make(chan struct{}, 1)}
	for i := range watches {
		for _, r := range []*pb.WatchCreateRequest{
			{}, {StartRevision: 1000}, {Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NODELETE}},
		} {
			r.Key, r.RangeEnd = numbered(i), []byte("l")
			w.kv.subscribe(newWatch(r, w.kv.Rev()), q)
		}
	}
	w.kv.DeleteRange([]byte("key"), []byte("l"))
	notices, _ := w.kv.take(q)
	if w.kv.visited != watches || len(notices) != watches {
		t.Fatalf("%d visits and %d notices for %d watches", w.kv.visited, len(notices), watches)
	}
	for i, n := range notices {
		if got := len(n.commit.selected(&n.watch.Filter)); n.commit != notices[0].commit || got != keys-i {
			t.Fatalf("watch %d has %d events, or a copy of the revision", i, got)
		}
	}
}

func TestQueueOfASlowStreamIsLimited(t *testing.T) {
	w := roomy(t)
	for _, c := range []struct{ valueBytes, writes, want int }{
		{1, 2 * queueNotices, queueNotices + noticesPerWatch + 1},
		{queueBytes / 2, 5, 3},
	} {
		q := &queue{ready: make(chan struct{}, 1)}
		w.kv.subscribe(newWatch(&pb.WatchCreateRequest{Key: []byte("k")}, w.kv.Rev()), q)
		for range c.writes {
			w.put(strings.Repeat("v", c.valueBytes))
		}
		if notices, _ := w.kv.take(q); len(notices) != c.want || notices[c.want-1].commit != nil || q.watches != 0 {
			t.Errorf("%+v: %d notices, %d watches", c, len(notices), q.watches)
		}
	}
}

// Watches from an old revision share an index, also if each has its own stream.
func TestOldWatchesDoNotEachScanHistory(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	const watches, revisions = 1000, 5000
	w := roomy(t)
	for i := range revisions {
		w.kv.Put(numbered(i), make([]byte, 450), 0)
	}
	w.put(strings.Repeat("v", 2<<20)) // it ends the last segment
	w.kv.seal()
	for i := range watches {
		c := w.connect()
		c.create(&pb.WatchCreateRequest{Key: numbered(i), StartRevision: 1})
		if r := c.next(); len(r.Events) != 1 || r.Events[0].Kv.ModRevision != int64(i+2) {
			t.Fatalf("watch %d: %v", i, r)
		}
		c.close()
	}
	if visited := w.visited.Load(); visited > 50*revisions+100*watches {
		t.Errorf("%d watches looked at %d entries, in a history of %d", watches, visited, revisions)
	}
}

// Each watch gets exactly its events, whether it reads them from the queue, from the tail or from indexed segments.
func TestRandomWatchesGetTheirEvents(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	w, dice := roomy(t), rand.New(rand.NewPCG(1, 2))
	c := w.connect()
	key := func() []byte { return numbered(dice.IntN(200)) }
	var asked []*pb.WatchCreateRequest
	got := map[int64][]string{}
	text := func(e *mvccpb.Event) string { return fmt.Sprint(e.Type, string(e.Kv.Key), e.Kv.ModRevision) }
	collect := func(r *pb.WatchResponse) {
		for _, e := range r.Events {
			got[r.WatchId] = append(got[r.WatchId], text(e))
		}
	}
	for range 150 {
		r := &pb.WatchCreateRequest{Key: key(), StartRevision: 1 + dice.Int64N(w.kv.Rev()+20)}
		r.RangeEnd = [][]byte{nil, {0}, append(slices.Clone(r.Key[:8]), 'z'), append(slices.Clone(r.Key), 0)}[dice.IntN(4)]
		r.Filters = []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_FilterType(dice.IntN(4))}
		go func() { c.requests <- &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}} }()
		for answer := c.next(); !answer.Created; answer = c.next() {
			collect(answer)
		}
		asked = append(asked, r)
		for range 20 {
			if w.kv.Put(key(), make([]byte, 1000), 0); dice.IntN(20) == 0 {
				w.kv.DeleteRange(key(), key())
			}
		}
		w.kv.seal()
	}
	for id, r := range asked {
		var want []string
		for e := range w.kv.history().Since(r.StartRevision) {
			k, end := string(e.Key), string(r.RangeEnd)
			inRange := k == string(r.Key) || k > string(r.Key) && (end == "\x00" || k < end)
			if event := eventOf(e); inRange && int(r.Filters[0]) != int(event.Type) {
				want = append(want, text(event))
			}
		}
		for len(got[int64(id)]) < len(want) {
			collect(c.next())
		}
		if !slices.Equal(got[int64(id)], want) {
			t.Fatalf("%v: got %v, want %v", r, got[int64(id)], want)
		}
	}
}

// rangeCounter is a store that counts reads through its index.
type rangeCounter struct {
	mvcc.WatchableKV
	ranges *atomic.Int64
}

func (c rangeCounter) Range(ctx context.Context, key, end []byte, o mvcc.RangeOptions) (*mvcc.RangeResult, error) {
	c.ranges.Add(1)
	return c.WatchableKV.Range(ctx, key, end, o)
}

// The index passes over all later revisions of a key for each previous value that it is asked for.
func TestOldWatchFindsPreviousValuesInHistory(t *testing.T) {
	w, ranges := roomy(t), new(atomic.Int64)
	w.kv.WatchableKV = rangeCounter{w.kv.WatchableKV, ranges}
	w.put("first")
	var puts, deletions []string
	for i, previous := 0, "first"; i < 1500; i++ {
		value := fmt.Sprint(i)
		w.put(value)
		if puts, previous = append(puts, previous+">"+value), value; i%5 == 4 {
			w.kv.DeleteRange([]byte("k"), nil)
			deletions, previous = append(deletions, value+">"), ""
		}
	}
	for filter, want := range [][]string{pb.WatchCreateRequest_NOPUT: deletions, pb.WatchCreateRequest_NODELETE: puts} {
		c := w.connect()
		c.create(&pb.WatchCreateRequest{StartRevision: 3, PrevKv: true,
			Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_FilterType(filter)}})
		if got := c.changes(len(want)); got != strings.Join(want, " ") {
			t.Errorf("filter %d: %.200s", filter, got)
		}
	}
	if ranges.Load() != 1 {
		t.Errorf("%d reads through the index, want one for the value before the start", ranges.Load())
	}
}

func TestStreamThatIsNotReadEnds(t *testing.T) {
	w := roomy(t)
	w.o.SendTimeout = time.Millisecond
	c := &client{t: t, ctx: t.Context(), requests: make(chan *pb.WatchRequest, 1)}
	c.requests <- &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{}}}
	if err := w.Watch(c); err != errStalled {
		t.Error(err)
	}
}

func TestWatchesAreCountedInEtcdsGauges(t *testing.T) {
	for name, gauge := range map[string]prometheus.Gauge{"watch_stream_total": streamsGauge,
		"watcher_total": watchesGauge, "slow_watcher_total": behindGauge, "pending_events_total": pendingGauge} {
		gauge.Add(1e9)
		families, err := prometheus.DefaultGatherer.Gather()
		gauge.Sub(1e9)
		found := false
		for _, f := range families {
			found = found || f.GetName() == "etcd_debugging_mvcc_"+name && f.Metric[0].Gauge.GetValue() >= 1e9
		}
		if err != nil || !found {
			t.Errorf("%s is not exported: %v", name, err)
		}
	}
}
