package latency

import (
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/attack/shape"
	"github.com/primebft/prime/internal/sim/cluster"
	"github.com/primebft/prime/internal/sim/simtest"
)

func prepare(t *testing.T, seed uint64, length time.Duration, strategy string) *run {
	t.Helper()
	s, err := shape.Parse(strategy)
	if err != nil {
		t.Fatal(err)
	}
	r, err := newRun(Options{Seed: seed, Length: length, Strategy: s})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// TestSmallInstance is a small part of make latency: all presets, roles and sizes, and each kind of outage.
func TestSmallInstance(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	var sum Counts
	for _, o := range []Options{
		{Seed: 2, Length: time.Minute}, {Seed: 4}, {Seed: 9, Length: 20 * time.Second},
		{Seed: 18, Length: 30 * time.Second}, {Seed: 25, Length: 30 * time.Second},
		{Seed: 43, Length: 11 * time.Second, Strategy: shape.Strategy{}}, {Seed: 102, Length: 3 * time.Second},
	} {
		r, err := Run(t.Context(), o)
		if err != nil || r.Violation != "" {
			t.Errorf("%s: %v %s", o.Replay(), err, r.Violation)
		}
		sum.Add(r.Counts)
	}
	if 5*sum.Judged < 4*sum.Accepted || 4*sum.UnderAttack < sum.Judged || sum.Transfers == 0 || sum.Deferred == 0 {
		t.Errorf("the runs cover too little: %+v", sum)
	}
}

// TestFoundStrategies replays strategies with which the search has exceeded the bound, and variants of them.
func TestFoundStrategies(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for _, c := range []struct {
		name     string
		seed     uint64
		length   time.Duration
		strategy string
	}{
		{"withheld_requests", 1, 30 * time.Second,
			"request,time=80ms,count=11,size=262144 drop,kinds=PO-REQUEST,peers=2,count=2"},
		{"fast_proposals", 2, 10 * time.Second, "propose,time=1.106ms,count=159,size=262144"},
		{"sustained_proposals", 6, 8 * time.Second, "propose,time=1ms,count=128,size=262144"},
		{"repeated_recalls", 1, 16 * time.Second,
			"ignore,kinds=PRE-PREPARE,from=5s repeat,kinds=RECALL,time=200us,count=100000"},
		{"tiny_updates", 3 + 3*cycle, 2 * time.Second, "request,time=700us,count=128,size=1024,updates=1024"},
		{"tiny_signed_updates", 63, 2 * time.Second, "request,time=700us,count=128,size=1024,updates=1024"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := prepare(t, c.seed, c.length, c.strategy)
			if r.simulate(t.Context()); r.report.Violation != "" {
				t.Errorf("%s\n%s", r.report.Violation, r.options.Replay())
			}
		})
	}
}

// TestSignatureFloodOnOneCore exceeds the bound if a request is verified in one piece.
func TestSignatureFloodOnOneCore(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	r := prepare(t, 63, 2*time.Second, "request,time=12ms,count=128,size=1024,updates=1024")
	r.plan.slow = 0 // all replicas
	expectBound(t, r)
	for id := range r.plan.correct().All() {
		p := r.replicas[id.Index()].CPU
		if busy := time.Duration(p.Meter.Clients) * p.Costs.Verify; p.Cores != 1 || busy < r.plan.length/2 {
			t.Errorf("%s has %d cores and verified client signatures for %v", id, p.Cores, busy)
		}
	}
}

// TestJudgeDetects cuts off a replica that the checker takes for stable.
func TestJudgeDetects(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		seed uint64
		cut  group.ID // 0: the replica of the outage, from its beginning
		want string
	}{
		{"stalled replica", 1, 3, "; the bound is"},
		{"replaced leader", 1, 1, "the correct leader r1 of view 1 was replaced"},
		{"no recovery", 17, 0, "; the bound is"},
	} {
		r, from := prepare(t, c.seed, 4*time.Second, "none"), clock.Instant(2*time.Second)
		if c.cut == 0 {
			c.cut, from = r.plan.outage.replica, r.plan.outage.from
		}
		r.At(from, func() {
			for _, port := range r.Network.(*cluster.LinkNetwork).Ports {
				if err := port.Set(int(c.cut), wan.Link{Down: true}); err != nil {
					t.Error(err)
				}
			}
		})
		if r.simulate(t.Context()); !strings.Contains(r.report.Violation, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, r.report.Violation, c.want)
		}
	}
}

// TestViewChangeTerm: a replaced Byzantine leader adds one term, and only for the updates that were in flight.
func TestViewChangeTerm(t *testing.T) {
	t.Parallel()
	r := prepare(t, 2, 8*time.Second, "drop,from=2s")
	r.simulate(t.Context())
	j, report := r.checker, r.report
	if report.Violation != "" || report.Views != 1 || report.Judged != report.Accepted || report.UnderAttack == 0 ||
		2*report.UnderAttack > report.Judged || report.Longest <= report.InView {
		t.Fatalf("%+v", report)
	}
	_, during := j.clock(j.updates[report.UnderAttack-1], 3)
	_, after := j.clock(j.updates[report.Accepted-1], 3)
	if during != j.inView+j.change || after != j.inView {
		t.Errorf("limits of %v during the change and %v after it, with %+v", during, after, j.limits)
	}
}

// TestPlans: one cycle of seeds covers all combinations with each preset, mostly in the default configuration, and
// every recovery time ends while there is still load to judge.
func TestPlans(t *testing.T) {
	t.Parallel()
	seen, defaults := map[string]bool{}, map[config.Preset]int{}
	for seed := range uint64(192) {
		r := prepare(t, seed+1, 0, "none")
		if seed < cycle {
			seen[strings.TrimSuffix(r.plan.String(), ", secure")] = true
			if r.report.Default {
				defaults[r.report.Preset]++
			}
		}
		if r.checker.recovered >= clock.Instant(r.plan.length) {
			t.Errorf("seed %d: recovery ends at %v of %v", seed+1, rounded(r.checker.recovered), r.plan.length)
		}
	}
	if len(seen) != cycle {
		t.Errorf("%d combinations, want %d", len(seen), cycle)
	}
	for _, preset := range config.Presets() {
		if want := cycle / len(config.Presets()) * 2 / 3; defaults[preset] < want {
			t.Errorf("%d seeds have the default configuration with %s, want at least %d", defaults[preset], preset, want)
		}
	}
}

// TestSearch: the search raises the wait, and its finding can be replayed.
func TestSearch(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	var closest []float64
	f, err := Search(t.Context(), Options{Seed: 2, Length: 3 * time.Second, Strategy: shape.Strategy{}}, 30,
		func(f Finding) { closest = append(closest, f.Closest) })
	if err != nil || f.Violation != "" || f.Runs != 30 || f.Closest <= closest[0] {
		t.Fatalf("%v, %+v, after %v", err, f, closest)
	}
	r := prepare(t, f.Worst.Seed, f.Worst.Length, f.Worst.Strategy.String())
	if r.simulate(t.Context()); r.report.Closest != f.Closest {
		t.Errorf("%s reaches %v of the bound, want %v", f.Worst.Replay(), r.report.Closest, f.Closest)
	}
}
