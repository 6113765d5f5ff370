package primetest_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// timeline keeps the records that it gets.
type timeline struct {
	mu      sync.Mutex
	records []app.Record
}

func newTimeline(int, string) (*timeline, error) { return new(timeline), nil }

func (l *timeline) Deliver(batch []app.Record) [][]byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records = append(l.records, batch...)
	return make([][]byte, len(batch))
}

func (l *timeline) all() []app.Record {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.records)
}

// wantTicks lets virtual time pass, and checks the no-ops that an application gets meanwhile.
func wantTicks(t *testing.T, l *timeline, interval time.Duration, count int) {
	t.Helper()
	before, last := len(l.all()), time.Now().UnixNano()
	vtime.Elapse(time.Duration(count) * interval)
	got := l.all()[before:]
	if len(got) > 4*(count+1) {
		t.Errorf("%d records in %d intervals", len(got), count)
	}
	for _, r := range append(got, app.Record{Time: time.Now().UnixNano()}) {
		if gap := time.Duration(r.Time - last); !r.NoOp() || gap > interval+1100*time.Millisecond {
			t.Errorf("got %+v after %s", r, gap)
		}
		last = r.Time
	}
}

//make:test-long
//make:test-virtual secure
func TestTicks(t *testing.T) {
	const interval = 3 * time.Second
	options := map[string]primetest.Option{"secure": nil, "replicas submit": primetest.WithReplicasSubmit()}
	for name, option := range options {
		test := func(t *testing.T) {
			c := primetest.New(t, newTimeline, option, primetest.WithReplicaOptions(prime.WithTick(interval)))
			wantTicks(t, c.App(2), interval, 3)
			c.Kill(1) // the leader
			c.WaitNewLeader(1)
			c.WaitConverged()
			wantTicks(t, c.App(2), interval, 3)

			c.Kill(3) // ticks must not pile up without a quorum
			vtime.Elapse(10 * interval)
			before := len(c.App(2).all())
			c.Restart(1) // its log has heartbeats
			c.Restart(3)
			c.WaitConverged()
			if count := len(c.App(2).all()) - before; count > 8 {
				t.Errorf("%d records after the outage", count)
			}
			wantTicks(t, c.App(1), interval, 3)
		}
		t.Run(name, func(t *testing.T) { vtime.TestOn(t, vtime.NewNetwork(), test) })
	}
}

// slowTimeline needs three seconds for each ordinal, as a database may that does background work in its ticks.
type slowTimeline struct{ timeline }

func (l *slowTimeline) Deliver(batch []app.Record) [][]byte {
	vtime.Elapse(3 * time.Second * time.Duration(batch[len(batch)-1].Ordinal-batch[0].Ordinal+1))
	return l.timeline.Deliver(batch)
}

func TestTicksWaitForASlowApplication(t *testing.T) {
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		newApp := func(int, string) (*slowTimeline, error) { return new(slowTimeline), nil }
		ticks := primetest.WithReplicaOptions(prime.WithTick(time.Second))
		c := primetest.New(t, newApp, primetest.WithSize(0, 0), ticks)
		vtime.Elapse(time.Minute)
		got := c.App(1).all()
		if len(got) < 10 {
			t.Fatalf("%d ticks in a minute", len(got))
		}
		if age := time.Since(time.Unix(0, got[len(got)-1].Time)); age > 10*time.Second {
			t.Errorf("the application is %s behind, although it gets only ticks", age)
		}
	})
}

func TestNoTicksByDefault(t *testing.T) { vtime.TestOn(t, vtime.NewNetwork(), testNoTicksByDefault) }

func testNoTicksByDefault(t *testing.T) {
	c := primetest.New(t, newTimeline)
	vtime.Elapse(20 * time.Second)
	if got := c.App(1).all(); len(got) > 0 {
		t.Errorf("an idle cluster has ordered %+v", got)
	}
}

func TestTickRefusals(t *testing.T) { vtime.TestOn(t, vtime.NewNetwork(), testTickRefusals) }

func testTickRefusals(t *testing.T) {
	c := primetest.New(t, newTimeline, primetest.WithSize(0, 0))
	cfg, err := prime.LoadConfig(c.Dir(1))
	if err != nil {
		t.Fatal(err)
	}
	for _, interval := range []time.Duration{-time.Hour, 0, time.Second - 1} {
		_, err := prime.Open(cfg, new(timeline), prime.WithTick(interval))
		if err == nil || !strings.Contains(err.Error(), "at least 1s") {
			t.Errorf("%s: %v", interval, err)
		}
	}
}
