package delivery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/proto/feature"
)

// viewedGauge is a savedGauge with views. The payload of a query on a view is its duration, or one of:
//
//	deaf    takes 10 s, and ignores its context
//	error   fails
//	panic   panics
type viewedGauge struct {
	savedGauge
	t       *testing.T
	refusal atomic.Pointer[error] // of View
	open    atomic.Int32
	opened  atomic.Int32
}

func (g *viewedGauge) OffersViews(outer any) bool { return outer == g }

func (g *viewedGauge) View() (app.View, error) {
	if err := g.refusal.Load(); err != nil {
		return nil, *err
	}
	g.open.Add(1)
	g.opened.Add(1)
	return &gaugeView{of: g, last: g.last}, nil
}

func (g *viewedGauge) Restore(from io.Reader) error {
	if open := g.open.Load(); open != 0 {
		g.t.Errorf("Restore was called with %d open views", open)
	}
	return g.savedGauge.Restore(from)
}

type gaugeView struct {
	of   *viewedGauge
	last uint64
	used sync.Mutex // locked during a query, and after the release
}

func (v *gaugeView) QueryFrom(ctx context.Context, _ [32]byte, payload []byte) ([]byte, bool, error) {
	if !v.used.TryLock() {
		v.of.t.Error("a query got a view that is in use or released")
		return nil, false, nil
	}
	defer v.used.Unlock()
	switch string(payload) {
	case "deaf":
		ctx, payload = context.Background(), []byte("10s")
	case "error":
		return []byte("partial"), true, io.ErrUnexpectedEOF
	case "panic":
		panic("a mistake")
	}
	takes, err := time.ParseDuration(string(payload))
	select {
	case <-time.After(takes):
		return fmt.Append(nil, v.last), err == nil, nil
	case <-ctx.Done():
		return []byte("interrupted"), true, nil // against the contract
	}
}

func (v *gaugeView) Release() {
	if !v.used.TryLock() {
		v.of.t.Error("a view was released twice, or during a query")
	}
	v.of.open.Add(-1)
}

// viewing is a running replica of a viewedGauge, in virtual time.
type viewing struct {
	*stepper
	gauge *viewedGauge
	t     *testing.T
	last  uint64
}

func withViews(o *Options) { o.Clock, o.Rules = nil, feature.Views.Since() }

// testViews runs a test on a replica at ordinal 1. In the end, all views must have been released.
func testViews(t *testing.T, workers int, test func(*viewing)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := &viewedGauge{t: t}
		v := &viewing{stepper: newStepper(g, withViews).roomy(), gauge: g, t: t}
		v.viewer.workers = workers
		stop := running(t, v.stepper)
		v.order(0)
		test(v)
		stop()
		if open := g.open.Load(); open != 0 {
			t.Errorf("%d views are open after the stop", open)
		}
	})
}

// order records one ordinal for each agreed timestamp, in milliseconds after a boundary of all periods.
func (v *viewing) order(times ...time.Duration) {
	for _, ms := range times {
		v.last++
		d := delivery(v.last, 1, 10)
		d.Time = int64(time.Hour + ms*time.Millisecond)
		v.executed = append(v.executed, *d)
	}
	v.RecordStep()
	synctest.Wait()
}

// asked is a query and, once it has ended, its outcome and duration.
type asked struct{ said atomic.Pointer[string] }

func (v *viewing) ask(key byte, period time.Duration, from uint64, payload string) *asked {
	q, began := new(asked), time.Now()
	v.Query(Query{Key: [32]byte{key}, From: from, Period: period, Payload: []byte(payload), Then: func(a Answer) {
		names := []string{"answered", "no query", "not yet", "crowded", "no querier", "unmigrated", "panicked"}
		said := fmt.Sprintf("%s %s@%d after %v", names[a.Outcome], a.Result, a.AsOf, time.Since(began))
		if q.said.Swap(&said) != nil {
			v.t.Error("a query was answered twice")
		}
	}})
	synctest.Wait()
	return q
}

// want checks a query. The empty text stands for one that has not ended.
func (v *viewing) want(q *asked, want string) {
	v.t.Helper()
	got := ""
	if said := q.said.Load(); said != nil {
		got = *said
	}
	if got != want {
		v.t.Errorf("the query has ended with %q, want %q", got, want)
	}
}

func (v *viewing) wantOpen(want int32) {
	v.t.Helper()
	if open := v.gauge.open.Load(); open != want {
		v.t.Errorf("%d views are open, want %d", open, want)
	}
}

func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func TestQueryRunsBesideUpdates(t *testing.T) {
	testViews(t, 2, func(v *viewing) {
		report, future := v.ask(1, 0, 1, "5s"), v.ask(2, 0, 3, "0s")
		v.order(1)
		v.want(future, "")
		v.order(2)
		v.want(future, "answered 3@3 after 0s")
		pass(5 * time.Second)
		v.want(report, "answered 1@1 after 5s")
		v.wantOpen(0)
	})
}

// TestViewIsRecentEnough: a query reuses its predecessor's view only if that has reached the query's ordinal.
func TestViewIsRecentEnough(t *testing.T) {
	testViews(t, 2, func(v *viewing) {
		v.ask(1, 0, 1, "5s")
		v.order(1)
		early, late := v.ask(1, 0, 1, "0s"), v.ask(1, 0, 2, "0s")
		pass(5 * time.Second)
		v.want(early, "answered 1@1 after 5s")
		v.want(late, "answered 2@2 after 5s")
	})
}

// TestQueryKeepsItsPlaceUntilItsViewOpens: its timer expires when the worker is free, and a batch delays the view.
func TestQueryKeepsItsPlaceUntilItsViewOpens(t *testing.T) {
	testViews(t, 2, func(v *viewing) {
		v.ask(1, 0, 1, "1900ms")
		v.order(1)
		next := v.ask(1, 0, 2, "0s")
		pass(1800 * time.Millisecond)
		v.gauge.takes = 300 * time.Millisecond
		v.order(2)
		pass(time.Second)
		v.want(next, "answered 3@3 after 2.1s")
	})
}

func TestViewsNeedTheRulesAndAnOffer(t *testing.T) {
	t.Parallel()
	type wrapper struct{ *viewedGauge } // it inherits View
	old := newStepper(&viewedGauge{}, func(o *Options) { o.Rules = feature.Views.Since() - 1 })
	for name, s := range map[string]*stepper{"rules 8": old, "a wrapper": newStepper(wrapper{&viewedGauge{}}, withViews),
		"no Viewer": newStepper(&gauge{}, withViews)} {
		if s.UsesViews() {
			t.Errorf("views are used with %s", name)
		}
	}
	old.o.Rules++
	if old.nextEpoch(); !old.UsesViews() {
		t.Error("views are not used after the rules were raised")
	}
}

func TestBoundaryLevels(t *testing.T) {
	t.Parallel()
	for _, c := range [][3]int64{{1, 124, 0}, {124, 125, 1}, {125, 125, 0}, {249, 250, 2}, {130, 400, 2}, {999, 1000, 4},
		{3999, 4000, 6}, {1, 1e9, 6}, {0, 4000, 0}, {500, 100, 0}} {
		if got := boundaryLevels(c[0]*1e6, c[1]*1e6); int64(got) != c[2] {
			t.Errorf("from %d ms to %d ms: a boundary of %d levels, want %d", c[0], c[1], got, c[2])
		}
	}
}

// TestAlignedQueriesIgnoreBatching: replicas answer at the same ordinals, however the stream reaches them.
func TestAlignedQueriesIgnoreBatching(t *testing.T) {
	times := []time.Duration{100, 130, 140, 250, 260, 380, 510, 520, 530} // of ordinals 2 to 10
	for size := 1; size <= len(times); size++ {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			testViews(t, 2, func(v *viewing) {
				want := map[*asked]uint64{v.ask(1, shortestPeriod, 1, "0s"): 3, v.ask(2, shortestPeriod, 4, "0s"): 5,
					v.ask(1, 2*shortestPeriod, 2, "0s"): 5, v.ask(3, 4*shortestPeriod, 2, "0s"): 8}
				for batch := range slices.Chunk(times, size) {
					v.order(batch...)
				}
				for q, at := range want {
					v.want(q, fmt.Sprintf("answered %d@%[1]d after 0s", at))
				}
				v.wantOpen(0)
			})
		})
	}
}

func TestAlignedQueryWithoutBoundary(t *testing.T) {
	testViews(t, 2, func(v *viewing) {
		pass(100 * time.Millisecond)
		short, long := v.ask(1, shortestPeriod, 1, "0s"), v.ask(1, 4*time.Second, 1, "0s")
		future := v.ask(1, shortestPeriod, 9, "0s")
		pass(5 * time.Second)
		v.want(short, "answered 1@1 after 25ms")
		v.want(long, "answered 1@1 after 3.9s")
		v.want(future, "not yet @0 after 1s")
		v.want(v.ask(1, time.Second, 1, "0s"), "answered 1@1 after 0s")

		v.order(0)
		stalled := v.ask(1, time.Second, 1, "0s")
		for range 10 { // agreed time stands still
			pass(time.Second / 2)
			v.order(0)
		}
		v.want(stalled, "not yet @0 after 5s")
	})
}

// TestWorkersAreShared: one key leaves a worker to the others, and keys take turns.
func TestWorkersAreShared(t *testing.T) {
	testViews(t, 3, func(v *viewing) {
		var greedy []*asked
		for range 6 {
			greedy = append(greedy, v.ask(1, 0, 1, "4s"))
		}
		v.want(v.ask(2, 0, 1, "0s"), "answered 1@1 after 0s")
		v.ask(2, 0, 1, "20s")
		v.order(1)
		third := v.ask(3, 0, 2, "1s")
		pass(20 * time.Second)
		v.want(third, "answered 2@2 after 5s")
		v.want(greedy[1], "answered 1@1 after 4s")
		v.want(greedy[5], "answered 2@2 after 13s")
	})
}

// TestPinnedQueriesDoNotOvertake: a key that needs a new view gets its turn among keys that have theirs.
func TestPinnedQueriesDoNotOvertake(t *testing.T) {
	testViews(t, 2, func(v *viewing) {
		for i := range 10 {
			v.ask(byte(1+i%2), shortestPeriod, 2, "1s")
		}
		v.order(125)
		other := v.ask(3, 0, 2, "0s")
		pass(10 * time.Second)
		v.want(other, "answered 2@2 after 1s")
	})
}

func TestManyKeysShareTheViewsOfABoundary(t *testing.T) {
	testViews(t, 4, func(v *viewing) {
		var all []*asked
		for key := range byte(100) {
			all = append(all, v.ask(key, shortestPeriod, 2, "10ms"))
		}
		v.order(125, 126)
		pass(time.Second)
		for i, q := range all {
			v.want(q, fmt.Sprint("answered 2@2 after ", time.Duration(1+i/4)*10*time.Millisecond))
		}
		if opened := v.gauge.opened.Load(); opened != 4 {
			v.t.Errorf("%d views were opened for 4 workers", opened)
		}
	})
}

func TestLimitsOfViews(t *testing.T) {
	testViews(t, 2, func(v *viewing) {
		endless := v.ask(100, 0, 1, "1h")
		v.ask(101, 0, 1, "1h")
		pin := func(key byte) *asked {
			q := v.ask(key, shortestPeriod, v.last+1, "0s")
			v.order(time.Duration(v.last) * 125)
			return q
		}
		first := pin(0)
		for i := 1; i < spareViews-2; i++ {
			v.want(pin(byte(i/keyOrdinals)), "")
			if i == keyOrdinals-1 {
				v.want(pin(0), "crowded @0 after 0s")
			}
		}
		v.want(pin(3), "crowded @0 after 0s") // it has two ordinals
		for key := range byte(mostViews - spareViews) {
			v.want(pin(10+key), "")
		}
		v.want(pin(50), "crowded @0 after 0s")
		v.wantOpen(mostViews)

		waiting := v.ask(60, 0, 1, "0s")
		pass(workerPatience)
		v.want(first, "not yet @0 after 30s")
		v.want(waiting, "not yet @0 after 30s")
		v.wantOpen(2)
		pass(maxQueryTime - workerPatience)
		v.want(endless, "not yet @0 after 1m0s")
		v.wantOpen(0)
	})
}

func TestFailuresOnViews(t *testing.T) {
	testViews(t, 2, func(v *viewing) {
		v.want(v.ask(1, 0, 1, "error"), "not yet @0 after 0s")
		v.want(v.ask(1, 0, 1, "panic"), "panicked @1 after 0s")
		v.want(v.ask(1, 0, 1, "pay"), "no query @1 after 0s")

		v.gauge.refusal.Store(new(errors.New("too many open files")))
		v.want(v.ask(1, 0, 1, "0s"), "not yet @0 after 0s")

		v.gauge.refusal.Store(&app.ErrNoView)
		v.want(v.ask(1, 0, 1, "last"), "answered 1@1 after 0s")
		aligned := v.ask(1, shortestPeriod, 2, "last")
		v.order(100, 125, 126)
		v.want(aligned, "answered 3@3 after 0s")

		v.gauge.refusal.Store(&app.ErrViewLater)
		postponed := v.ask(1, 0, 1, "0s")
		pass(2005 * time.Millisecond)
		v.gauge.refusal.Store(nil)
		pass(time.Second)
		v.want(postponed, "answered 4@4 after 2.01s")
		v.wantOpen(0)
	})
}

// TestEpochChangeCancelsViews: the next epoch does not wait for a deaf query, but counts its worker.
func TestEpochChangeCancelsViews(t *testing.T) {
	testViews(t, 2, func(v *viewing) {
		deaf, report := v.ask(1, 0, 1, "deaf"), v.ask(2, 0, 1, "5s")
		pinned := v.ask(3, shortestPeriod, 2, "0s")
		v.order(125)
		v.nextEpoch()
		v.order(126)
		v.want(report, "not yet @0 after 0s")
		v.want(pinned, "not yet @0 after 0s")
		v.wantOpen(1)
		next, last := v.ask(2, 0, 3, "20s"), v.ask(3, 0, 3, "0s")
		pass(20 * time.Second)
		v.want(deaf, "not yet @0 after 10s")
		v.want(next, "answered 3@3 after 20s")
		v.want(last, "answered 3@3 after 10s")
		v.ask(1, 0, 1, "deaf") // the stop waits for it
	})
}

func TestInstallWaitsForViews(t *testing.T) {
	testViews(t, 2, func(v *viewing) {
		deaf, report := v.ask(1, 0, 1, "deaf"), v.ask(2, 0, 1, "5s")
		v.records.Keep(1000, 4000)
		v.gauge.takes = time.Millisecond // it falls behind
		v.execute(2, 200)
		v.stable(200)
		pass(time.Second)
		v.Fetched(gaugeAt(200))
		synctest.Wait()
		v.want(report, "not yet @0 after 1s")
		if s := v.Standing(); s.Phase != recovery.Installing || s.Call != "Query" {
			v.t.Errorf("while the install waits: %+v", s)
		}
		pass(10 * time.Second)
		v.want(deaf, "not yet @0 after 10s")
		if s := v.Standing(); s.Phase != recovery.Following {
			v.t.Errorf("after the install: %+v", s)
		}
	})
}

// viewedLedger is a database whose server can lose transactions just before it opens a view.
type viewedLedger struct {
	*ledger
	views viewedGauge
	loses bool
}

func (l *viewedLedger) OffersViews(outer any) bool { return outer == l }

func (l *viewedLedger) View() (app.View, error) {
	if l.loses {
		l.position, l.state, l.loses = nil, nil, false
	}
	l.views.last = uint64(len(l.state))
	return l.views.View()
}

func TestViewOfDatabaseThatLostTransactions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := &viewedLedger{ledger: new(ledger), views: viewedGauge{t: t}}
		v := &viewing{stepper: newStepper(app.Durable(db), withViews).roomy(), gauge: &db.views, t: t}
		running(t, v.stepper)
		v.order(0, 1, 2)
		v.want(v.ask(1, 0, 3, "0s"), "answered 3@3 after 0s")
		db.loses = true
		v.want(v.ask(1, 0, 3, "0s"), "answered 3@3 after 0s") // after a replay
		v.wantOpen(0)
	})
}

// BenchmarkPointQuery compares the round trip of one query on a view with that of one between batches.
func BenchmarkPointQuery(b *testing.B) {
	for name, a := range map[string]app.Application{"serial": &gauge{}, "view": &instantGauge{}} {
		b.Run(name, func(b *testing.B) {
			s := newStepper(a, withViews)
			s.execute(1, 1)
			s.Start()
			defer s.Stop()
			done := make(chan Outcome, 1)
			for b.Loop() {
				s.Query(Query{From: 1, Payload: []byte("last"), Then: func(a Answer) { done <- a.Outcome }})
				if outcome := <-done; outcome != Answered {
					b.Fatal(outcome)
				}
			}
		})
	}
}

// instantGauge is its own view.
type instantGauge struct{ gauge }

func (*instantGauge) OffersViews(any) bool      { return true }
func (g *instantGauge) View() (app.View, error) { return g, nil }
func (*instantGauge) Release()                  {}

func (g *instantGauge) QueryFrom(_ context.Context, _ [32]byte, payload []byte) ([]byte, bool, error) {
	result, ok := g.Query(payload)
	return result, ok, nil
}
