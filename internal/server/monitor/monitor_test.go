package monitor

import (
	"encoding/json"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/lab/storage/storagetest"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/storage"
)

func newMonitor(t *testing.T, log io.Writer) *Monitor {
	t.Helper()
	cfg := config.Config{Node: config.LAN(), Cluster: config.Cluster{F: 1, Rules: 6, Limits: config.DefaultLimits()}}
	shared, err := host.NewShared(cfg.Cluster)
	if err != nil {
		t.Fatal(err)
	}
	return New(Options{Config: cfg, Shared: shared, Log: slog.New(slog.NewTextHandler(log, nil)), Updates: NewUpdates()})
}

// TestClockLeads: summaries show how far a peer's clock is ahead or behind, whatever their way took, and those that are
// repeated while nothing is ordered show nothing.
func TestClockLeads(t *testing.T) {
	t.Parallel()
	for _, lead := range []time.Duration{time.Hour, 3 * time.Second, -3 * time.Second} {
		var a ages
		now, peer := time.Unix(1_800_000_000, 0), &a.clocks[2]
		hear := func(number uint64, made time.Time, way time.Duration) {
			peer.heard(&wire.Summary{Number: number, Time: made.Add(lead).UnixNano()}, made.Add(way))
		}
		hear(7, now.Add(-time.Hour), time.Hour) // made long before this replica started
		for i := range 12 {
			now = now.Add(time.Second)
			hear(uint64(8+i), now, time.Duration(1+i%3)*time.Millisecond)
			hear(uint64(8+i), now, 500*time.Millisecond)
		}
		want := ClockLead{Peer: 3, LeadS: (lead - time.Millisecond).Seconds()}
		if got := a.leads(); len(got) != 1 || got[0] != want {
			t.Errorf("%+v, want %+v", got, want)
		}
		hear(19, now, 100*clockWindow)
		if got := a.leads(); got[0] != want {
			t.Errorf("after a repetition: %+v, want %+v", got, want)
		}
	}
}

// slowLog is a log whose disk takes so long for a commit.
type slowLog struct {
	storage.Log
	takes time.Duration
}

func (l slowLog) Commit(records []storage.Record) error {
	<-time.After(l.takes)
	return l.Log.Commit(records)
}

// TestSlowCommitsAreMeasured: what the disk took is what Ages says, in a world whose clock is the test's.
func TestSlowCommitsAreMeasured(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var a ages
		log := timed{slowLog{storagetest.InMemory(t), 70 * time.Millisecond}, &a.commits, nil}
		for range 3 {
			if err := log.Commit([]storage.Record{{Kind: 1}}); err != nil {
				t.Fatal(err)
			}
		}
		if got := a.commits.snapshot(); len(got) != 1 || got[0] != (Bucket{Below: 1 << 27, Count: 3}) {
			t.Errorf("three commits of 70 ms are %+v", got)
		}
		if total := time.Duration(a.commits.total.Load()); total != 210*time.Millisecond {
			t.Errorf("together they took %s", total)
		}
	})
}

// TestWhoseClock: whoever differs from all others says so of itself, and f liars have nobody else taken for wrong.
func TestWhoseClock(t *testing.T) {
	t.Parallel()
	const hour = 3600
	for _, c := range []struct {
		name string
		lead [][3]float64 // of r2, r3 and r4, one after the other; 0 is not known
		want []string     // what is said of whom
	}{
		{"all agree", [][3]float64{{1, -1, 2}}, nil},
		{"one lies", [][3]float64{{1, hour, 1}, {1, -hour, 1}}, []string{"replica=r3"}},
		{"one lies before others are known", [][3]float64{{0, hour, 0}, {1, hour, 0}}, nil},
		{"this one is wrong", [][3]float64{{hour, 0, 0}, {hour, hour, 0}, {hour, hour, hour}}, []string{"replicas=r2,r3"}},
		{"this one is put right", [][3]float64{{hour, hour, hour}, {1, hour, 1}, {1, 1, 1}}, []string{"replicas=r2,r3,r4"}},
		{"one is put right, and wrong again", [][3]float64{{1, 1, hour}, {1, 1, 1}, {1, 1, hour}},
			[]string{"replica=r4", "replica=r4"}},
	} {
		said := new(strings.Builder)
		w := clocks{log: slog.New(slog.NewTextHandler(said, nil)), f: 1}
		for _, step := range c.lead {
			var leads []ClockLead
			for i, lead := range step {
				if lead != 0 {
					leads = append(leads, ClockLead{Peer: i + 2, LeadS: lead})
				}
			}
			w.compare(leads)
		}
		lines := strings.Count(said.String(), "\n")
		for i, want := range c.want {
			if lines != len(c.want) || !strings.Contains(strings.Split(said.String(), "\n")[i], want) {
				t.Errorf("%s: want %s, said %s", c.name, c.want, said)
				break
			}
		}
		if len(c.want) == 0 && lines > 0 {
			t.Errorf("%s: said %s", c.name, said)
		}
	}
}

// TestFaultyClocksCauseNoWarning: the clocks of f peers cannot make a replica's own seem ahead of ordered time.
func TestFaultyClocksCauseNoWarning(t *testing.T) {
	t.Parallel()
	const hour = int64(time.Hour)
	for leads, want := range map[[3]int64]int64{
		{-hour, 0, 0}: 0, {-hour, 1, 0}: 0, {-hour, -hour, 1}: 0, {-hour, -hour, 0}: -hour, {-hour, -hour, -hour}: -hour,
	} {
		var a ages
		for i, lead := range leads {
			a.clocks[i].lead.Store(lead)
		}
		if got := a.orderedLead(1); int64(got) != want {
			t.Errorf("peers lead by %v: ordered time leads by %v", leads, got)
		}
	}
}

// TestClockWarningEndsWhileIdle: an idle cluster sends no new summaries, so it cannot show that a clock was corrected.
func TestClockWarningEndsWhileIdle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMonitor(t, io.Discard)
		var number uint64
		check := func(when string, lead time.Duration, seconds int, want time.Duration) {
			for range seconds {
				number++
				for peer := 1; peer < 4; peer++ {
					m.ages.clocks[peer].heard(&wire.Summary{Number: number, Time: time.Now().Add(lead).UnixNano()}, time.Now())
				}
				<-time.After(time.Second)
			}
			m.compareClocks()
			if got := m.ages.orderedLead(1); got != want {
				t.Errorf("%s: ordered time leads by %v, want %v", when, got, want)
			}
		}
		check("with wrong clocks", -time.Hour, 15, -time.Hour)
		<-time.After(10 * time.Minute)
		check("while idle", 0, 0, 0)
		check("with corrected clocks", 0, 2, 0)
	})
}

// TestHistogram: every duration is counted in the bucket that its bound says.
func TestHistogram(t *testing.T) {
	t.Parallel()
	var h histogram
	for _, d := range []time.Duration{-1, 0, 1, 2, 3, 1000, 1024, 1 << 60} {
		h.add(d)
	}
	want := []Bucket{{1, 2}, {2, 1}, {4, 2}, {1024, 1}, {2048, 1}, {1 << (histogramBuckets - 1), 1}}
	got := h.snapshot()
	if len(got) != len(want) {
		t.Fatalf("%v, want %v", got, want)
	}
	for i := range want {
		if got[i] != want[i] {
			t.Errorf("bucket %d is %v, want %v", i, got[i], want[i])
		}
	}
	if empty := new(histogram).snapshot(); empty == nil || len(empty) != 0 {
		t.Errorf("empty: %v", empty)
	}
}

// TestJudgementJSON: what is not known is left out, and nothing is null.
func TestJudgementJSON(t *testing.T) {
	t.Parallel()
	const never = time.Duration(1<<63 - 1)
	for _, c := range []struct {
		j    core.Judgement
		want string
	}{
		{core.Judgement{Acceptable: never, Limit: never, Usual: never},
			`{"turnaround_ms":0,"overdue_ms":0,"stalled_ms":0,"suspected":false}`},
		{core.Judgement{Acceptable: never / 2, Limit: never / 2, Usual: never / 2, Stalled: time.Second},
			`{"turnaround_ms":0,"overdue_ms":0,"stalled_ms":1000,"suspected":false}`},
		{core.Judgement{Turnaround: 1500 * time.Microsecond, Acceptable: 20 * time.Millisecond,
			Limit: 75 * time.Millisecond, Usual: 8 * time.Millisecond, Overdue: time.Millisecond, Voted: true},
			`{"turnaround_ms":1.5,"acceptable_ms":20,"limit_ms":75,"usual_ms":8,"overdue_ms":1,"stalled_ms":0,` +
				`"suspected":true}`},
	} {
		if got, err := json.Marshal(JudgementOf(c.j)); err != nil || string(got) != c.want {
			t.Errorf("%v %s, want %s", err, got, c.want)
		}
	}
}

// TestViewLog: people are told, but nobody can fill the log, by votes or by standstills.
func TestViewLog(t *testing.T) {
	t.Parallel()
	log := new(strings.Builder)
	o := newMonitor(t, log)
	const times = 1000
	for range times {
		o.Output(0, &host.Output{Output: effect.Output{Events: []trace.Event{
			{Kind: trace.Suspected, View: 5, Peer: 1}, {Kind: trace.Preinstalled, View: 6},
			{Kind: trace.Installed, View: 6, Ordinal: 9},
			{Kind: trace.Stalled, Seq: longStall}, {Kind: trace.Stalled, Seq: longStall - 1},
			{Kind: trace.Executed, Ordinal: 9},
		}}})
	}
	text := log.String()
	for _, line := range []string{"view=5 leader=r1\n", "view=6 leader=r2\n", "view=6 leader=r2 from_ordinal=9\n",
		"ms=100\n"} {
		if n := strings.Count(text, line); n < 10 || n > 20 {
			t.Errorf("%q is logged %d times of %d", line, n, times)
		}
	}
	if strings.Contains(text, "ms=99") || strings.Count(text, "\n") > 80 {
		t.Errorf("%d lines: %.2000s", strings.Count(text, "\n"), text)
	}
	if got := o.installed.Load(); got != times {
		t.Errorf("%d views installed, want %d", got, times)
	}
}

// TestTellOnce: what peers can repeat is logged once and counted.
func TestTellOnce(t *testing.T) {
	t.Parallel()
	log := new(strings.Builder)
	o := newMonitor(t, log)
	for range 100 {
		o.Output(0, &host.Output{Output: effect.Output{
			Events: []trace.Event{
				{Kind: trace.Dropped, Peer: 2, Reason: "stale"}, {Kind: trace.Dropped, Peer: 1, Reason: "stale"},
				{Kind: trace.Dropped, Peer: 1, Reason: "early"}, {Kind: trace.OutOfHistory, Peer: 4, Ordinal: 7},
			},
		}})
	}
	text := log.String()
	for _, line := range []string{"replica=r4 needs_ordinal=7"} {
		if n := strings.Count(text, line); n != 1 {
			t.Errorf("%q is logged %d times: %s", line, n, text)
		}
	}
	want := []Drop{{1, "early", 100}, {1, "stale", 100}, {2, "stale", 100}}
	got := o.ignored()
	if len(got) != len(want) {
		t.Fatalf("%v, want %v", got, want)
	}
	for i := range want {
		if got[i] != want[i] {
			t.Errorf("%v, want %v", got[i], want[i])
		}
	}
	if h := o.RecentEvents(); len(h) != recentEvents || !strings.Contains(h[recentEvents-1], "out-of-history") {
		t.Errorf("history of %d events", len(h))
	}
}

// Only a single operation that outlasts many ticks is old: neither a pause nor a series of operations is.
func TestDiskAges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d, op := NewDisk(), vfs.Op{Kind: vfs.KindSync, Path: "file"}
		defer d.begin(vfs.Op{})()
		for range 200 {
			done := d.begin(op)
			<-time.After(time.Hour)
			d.Tick()
			done()
		}
		if w := d.Work(); w != (Work{LogS: 199}) || !w.Assess().Live {
			t.Errorf("with progress: %+v", w)
		}
		defer d.begin(op)()
		for range 121 {
			d.Tick()
		}
		if w := d.Work(); w.FileS != 120 || w.File != "sync of file" || w.Assess().Live {
			t.Errorf("without progress: %+v", w)
		}
	})
}

func TestLargeBatchIsNoFault(t *testing.T) {
	t.Parallel()
	for age, want := range map[float64]Condition{0.5: OK, 2: Busy, 69: Busy, 70: Unhealthy} {
		w := Work{Call: "Deliver", CallS: age, BacklogS: age, BacklogWorkS: 60}
		if got := w.Assess().Condition; got != want {
			t.Errorf("after %v s of a batch of 60 s: %s, want %s", age, got, want)
		}
	}
}
