package delivery

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/core/effect"
)

// room is queries that never time out, and what became of those that ended without the application.
type room struct {
	*queries
	ended []string
}

func newRoom(t *testing.T) *room {
	r := &room{queries: newQueries(&ManualClock{})}
	r.patience = time.Hour
	t.Cleanup(r.close)
	return r
}

func (r *room) ask(key byte, from uint64, payload []byte) {
	r.add(Query{Key: [32]byte{key}, From: from, Payload: payload, Then: func(a Answer) {
		if a.Outcome == Crowded {
			r.ended = append(r.ended, fmt.Sprint(key, "@", from))
		}
	}})
}

// TestQueriesOfOneKey: at the limit of a key, its query for the farthest ordinal gives way, and nobody else's.
func TestQueriesOfOneKey(t *testing.T) {
	t.Parallel()
	r := newRoom(t)
	r.ask(2, 999, nil)
	r.ask(1, 500, nil)
	for range keyQueryBytes/queryCost - 1 {
		r.ask(1, 5, nil)
	}
	if len(r.ended) != 0 {
		t.Fatalf("%v gave way before the limit", r.ended)
	}
	r.ask(1, 6, nil)
	r.ask(1, 7, nil)
	if !slices.Equal(r.ended, []string{"1@500", "1@7"}) || r.bytes != keyQueryBytes+queryCost {
		t.Errorf("%v gave way, %d bytes wait", r.ended, r.bytes)
	}
}

// TestQueriesOfAllKeys: at the limit of all, a key that has most gives way to one that has little.
func TestQueriesOfAllKeys(t *testing.T) {
	t.Parallel()
	r, half := newRoom(t), make([]byte, keyQueryBytes/2-queryCost)
	for i := range 2 * allQueryBytes / keyQueryBytes {
		r.ask(byte(1+i/2), 5, half)
	}
	r.ask(200, 9, nil)
	if !slices.Equal(r.ended, []string{"1@5"}) || r.bytes > allQueryBytes {
		t.Errorf("%v gave way, %d bytes wait", r.ended, r.bytes)
	}
	for r.next(9) != nil {
	}
	if r.bytes != 0 || len(r.lines) != 0 || len(r.turns) != 0 {
		t.Errorf("%d bytes and %d keys are left", r.bytes, len(r.lines))
	}
}

// TestQueriesTakeTurns: keys have one query answered each, and one that has to wait holds up nothing.
func TestQueriesTakeTurns(t *testing.T) {
	t.Parallel()
	r := newRoom(t)
	r.ask(1, 9, []byte("later"))
	for _, payload := range []string{"a1", "a2", "a3", "b1", "c1", "c2"} {
		r.ask(payload[0]-'a'+1, 5, []byte(payload))
	}
	var order []string
	for q := r.next(5); q != nil; q = r.next(5) {
		order = append(order, string(q.Payload))
	}
	if got := strings.Join(order, " "); got != "a1 b1 c1 a2 c2 a3" {
		t.Error(got)
	}
}

// gauge is an application whose state is its last ordinal and its version.
type gauge struct {
	last    uint64
	version string
	asked   func()        // at each query; may be nil
	takes   time.Duration // for each batch, in virtual time
}

func (g *gauge) Deliver(batch []app.Record) [][]byte {
	<-time.After(g.takes)
	g.last = batch[len(batch)-1].Ordinal
	return make([][]byte, len(batch))
}

func (g *gauge) NewestVersion() int { return 2 }

func (g *gauge) Version(version int, from uint64) error {
	g.version = fmt.Sprint(version, " from ", from)
	return nil
}

func (g *gauge) Query(payload []byte) ([]byte, bool) {
	if g.asked != nil {
		g.asked()
	}
	switch string(payload) {
	case "last":
		return fmt.Append(nil, g.last), true
	case "version":
		return []byte(g.version), true
	case "panic":
		panic("a mistake")
	}
	return nil, false
}

// querying returns a replica with the real clock, whose queries do not time out.
func querying(a app.Application) *stepper {
	s := newStepper(a, func(o *Options) { o.Clock = nil }).roomy()
	s.waiting().patience = time.Hour
	return s
}

func (s *stepper) waiting() *queries { return s.epoch.Load().queries }

// applier returns an Applier that has only these queries.
func (r *room) applier() *Applier {
	a := new(Applier)
	a.epoch.Store(&epoch{queries: r.queries})
	return a
}

// running runs the application's goroutine until stop is called or the test ends.
func running(t *testing.T, d *stepper) (stop func()) {
	d.Start()
	stop = func() {
		d.Leave()
		d.Stop()
		<-d.Done()
	}
	t.Cleanup(stop)
	return stop
}

// put asks a query, whose answer comes in words.
func put(d *stepper, from uint64, payload string) <-chan string {
	said := make(chan string, 1)
	d.Query(Query{From: from, Payload: []byte(payload), Then: func(a Answer) {
		names := []string{"answered", "no query", "not yet", "crowded", "no querier", "unmigrated", "panicked"}
		said <- fmt.Sprintf("%s %q as of %d", names[a.Outcome], a.Result, a.AsOf)
	}})
	return said
}

func wantAnswer(t *testing.T, said <-chan string, want string) {
	t.Helper()
	if got := <-said; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// TestQueriesWaitForTheirOrdinal: and the application knows its version by then, and outlives a panic.
func TestQueriesWaitForTheirOrdinal(t *testing.T) {
	t.Parallel()
	d := querying(&gauge{})
	stop := running(t, d)
	second, never := put(d, 2, "last"), put(d, 9, "last")
	wantAnswer(t, put(d, 0, "version"), `answered "0 from 1" as of 0`)
	d.records.append(delivery(1, 1, 1))
	wantAnswer(t, put(d, 1, "last"), `answered "1" as of 1`)
	wantAnswer(t, put(d, 0, "set"), `no query "" as of 1`)
	wantAnswer(t, put(d, 0, "panic"), `panicked "" as of 1`)
	d.records.append(delivery(2, 0, 0))
	wantAnswer(t, second, `answered "2" as of 2`)
	stop()
	wantAnswer(t, never, `not yet "" as of 0`)
	wantAnswer(t, put(d, 0, "last"), `not yet "" as of 0`)
	wantAnswer(t, put(querying(app.Func(nil)), 0, "last"), `no querier "" as of 0`)
}

// An application is asked only if its state includes a record of the running version.
func TestQueriesWaitForARecordOfTheVersion(t *testing.T) {
	t.Parallel()
	d := newStepper(&savedGauge{}, func(o *Options) { o.Version = 1 }).roomy()
	want := func(when string, version int, outcome Outcome) {
		t.Helper()
		if a, _, err := d.adapter.Query([32]byte{}, []byte("last"), 0, version); err != nil || a.Outcome != outcome {
			t.Errorf("%s: %+v, %v; want outcome %d", when, a, err, outcome)
		}
	}
	want("without records", 1, Unmigrated)
	d.execute(1, 5)
	for d.Step() == Advanced {
	}
	want("after a record", 1, Answered)
	d.o.Version = 2
	d.nextEpoch()
	d.adapter.enter(d.epoch.Load())
	want("after the switch", 2, Unmigrated)
	for _, c := range []struct {
		ordinal uint64
		begins  uint32
		outcome Outcome
	}{{8, 0, Answered}, {5, 2, Unmigrated}, {9, 0, Answered}, {3, 0, Unmigrated}} {
		to := gaugeAt(c.ordinal)
		to.Due.State.Begins = c.begins
		if err := d.give(to); err != nil {
			t.Fatal(err)
		}
		want(fmt.Sprint("after checkpoint ", c.ordinal), 2, c.outcome)
	}
}

// TestQueriesExpire: a query ends although nobody takes it, as when the application hangs.
func TestQueriesExpire(t *testing.T) {
	t.Parallel()
	d := querying(&gauge{})
	d.waiting().patience = 0
	wantAnswer(t, put(d, 0, "last"), `not yet "" as of 0`)
	if d.waiting().any() {
		t.Error("it still waits")
	}
}

// A view change can lower the read index, so a query must not keep its place for an ordinal that has not come.
func TestQueryKeepsItsPlaceOnlyBehindOthers(t *testing.T) {
	t.Parallel()
	r := newRoom(t)
	r.ask(1, 10, nil)
	r.next(10)
	for from, want := range map[uint64]bool{10: true, 11: false} {
		stays := true
		r.add(Query{From: from, KeepsPlace: func() bool { return true }, Then: func(Answer) { stays = false }})
		line := r.lines[[32]byte{}].lists[unaligned]
		r.expire(line[len(line)-1])
		if stays != want {
			t.Errorf("the query for ordinal %d stays: %v, want %v", from, stays, want)
		}
	}
}

// TestQueriesStarveNoRecords: however many queries wait, a record waits for one turn of them.
func TestQueriesStarveNoRecords(t *testing.T) {
	t.Parallel()
	g, before := &gauge{}, 0
	d := querying(g)
	g.asked = func() {
		if g.last == 0 {
			if before++; before == 1 {
				d.records.append(delivery(1, 1, 1))
			}
		}
	}
	var last <-chan string
	for range 3 * turnQueries {
		last = put(d, 0, "last")
	}
	running(t, d)
	wantAnswer(t, last, `answered "1" as of 1`)
	if before > turnQueries {
		t.Errorf("%d queries came before the record", before)
	}
}

// TestQueriesOnlyOfWhoFollows: an application is not asked whose state is not that of the ordinal which it has taken.
func TestQueriesOnlyOfWhoFollows(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*stepper){
		"behind": func(s *stepper) {
			s.records.Keep(1, 1)
			s.execute(1, 9)
		},
		"condemned": func(s *stepper) {
			s.execute(1, 1)
			s.Judge((*recovery.Trust).Condemn)
		},
		"outvoted": func(s *stepper) { s.Judge(func(t *recovery.Trust) { t.Dissent(target(1), true) }) },
		"before a jump": func(s *stepper) {
			s.made[7], s.executed = gaugeAt(7), []effect.Delivery{{Ordinal: 7, Jump: &effect.State{Ordinal: 7}}}
			s.RecordStep()
		},
		"earlier epochs": func(s *stepper) { s.records.backlog.early = true },
	} {
		d := querying(&savedGauge{gauge{asked: func() { t.Errorf("%s: it is asked", name) }}})
		put(d, 0, "last")
		change(d)
		if name != "earlier epochs" && name != "before a jump" { // no client waits for it
			wantAnswer(t, put(d, 0, "last"), `not yet "" as of 0`)
		}
		d.Step()
		d.Leave()
	}
}

func TestQueriesGetAShareOfTheTime(t *testing.T) {
	for batch, want := range map[time.Duration]int{0: 1, 400 * time.Millisecond: 50, time.Minute: 125} {
		synctest.Test(t, func(t *testing.T) {
			asked := 0
			d := querying(&gauge{takes: batch, asked: func() { asked++; <-time.After(2 * time.Millisecond) }})
			defer d.Leave()
			for range 200 {
				put(d, 1, "last")
			}
			d.records.append(delivery(1, 1, 1))
			for step, total := range []int{0, want, want + 1} {
				if d.Step(); asked != total {
					t.Errorf("batch of %v: %d queries after step %d, want %d", batch, asked, step, total)
				}
			}
		})
	}
}

// One of two queries expires in every second. That is no overload if it waits for its ordinal.
func TestQueryOverload(t *testing.T) {
	for from, want := range []time.Duration{5 * time.Second, 0} {
		r := newRoom(t)
		r.patience = time.Second
		d, clock := r.applier(), r.clock.(*ManualClock)
		for range 6 {
			r.ask(1, 0, nil)
			r.ask(1, uint64(from), nil)
			r.next(0)
			clock.Advance(clock.Now() + time.Second)
		}
		got := d.QueryOverload()
		if clock.Advance(clock.Now() + queryCalm); got != want || d.QueryOverload() != 0 {
			t.Errorf("ordinal %d: %v and then %v, want %v and then 0", from, got, d.QueryOverload(), want)
		}
	}
}

func TestCrowdedQueriesAreAnOverload(t *testing.T) {
	r := newRoom(t)
	d, clock, large := r.applier(), r.clock.(*ManualClock), make([]byte, keyQueryBytes/2)
	for range 7 {
		clock.Advance(clock.Now() + time.Second)
		r.ask(1, 0, large)
	}
	if got := d.QueryOverload(); got != 5*time.Second {
		t.Errorf("the overload has lasted %v, want 5s", got)
	}
}

func TestLaggingApplicationGivesShortTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := 0
		d := querying(&gauge{takes: 2 * time.Second, asked: func() { asked++; <-time.After(turnTime) }})
		defer d.Leave()
		for range 300 {
			put(d, 1, "last")
		}
		d.records.append(delivery(1, 1, 1))
		d.Step()
		d.records.append(delivery(2, 1, 1))
		if d.Step(); asked != 100 { // a twentieth of the batch
			t.Errorf("%d queries were answered, want 100", asked)
		}
	})
}

func TestPatientQueryOutlastsABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := querying(&gauge{takes: 2500 * time.Millisecond})
		defer d.Leave()
		d.waiting().patience = queryPatience
		d.records.append(delivery(1, 1, 1))
		outcomes := make(chan Outcome, 2)
		for from := range uint64(2) { // ordinal 2 is never executed
			d.Query(Query{From: from + 1, Payload: []byte("last"), Patient: true,
				Then: func(a Answer) { outcomes <- a.Outcome }})
		}
		d.Step()
		d.Step()
		if len(outcomes) != 2 || <-outcomes != NotYet || <-outcomes != Answered {
			t.Error("want an answer only for the executed ordinal")
		}
	})
}
