package main

import (
	"errors"
	"math"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/alecthomas/kong"

	"github.com/primebft/prime/internal/lab/wait"
)

func wanPart(t *testing.T, name string) part {
	t.Helper()
	all := wanParts(nil)
	i := slices.IndexFunc(all, func(p part) bool { return p.name == name })
	if i < 0 {
		t.Fatalf("there is no part %s", name)
	}
	return all[i]
}

// TestUplink sends a burst of packets that take 1 ms each, of which the queue holds 100.
func TestUplink(t *testing.T) {
	const ms = int64(time.Millisecond)
	u, data := uplink{network: networks[0]}, make([]byte, 1250)
	for _, ignored := range [][2]byte{{0x60, 1}, {0x45, 0}, {0x45, 5}} {
		data[0], data[19] = ignored[0], ignored[1]
		u.send(0, data)
	}
	data[19] = 2
	u.send(0, data[:19])
	for range 130 {
		u.send(0, data)
	}
	for _, step := range [][2]int64{{51*ms - 1, 0}, {51 * ms, 1}, {60 * ms, 9}, {time.Hour.Nanoseconds(), 90}} {
		if due := u.arrivals(step[0]); int64(len(due)) != step[1] {
			t.Errorf("%d packets at %s; want %d", len(due), time.Duration(step[0]), step[1])
		}
	}
	got := newWANFigures(nil, []traffic{u.traffic, {}}, time.Second)
	want := wanFigures{DurationMS: 1000, MeanKbit: 500, BusiestKbit: 1000, Dropped: 30.0 / 130, Late: 0.9}
	if got != want {
		t.Errorf("%+v; want %+v", got, want)
	}
}

// TestWeight checks that large batches give the right throughput whatever their phase. A count would be 6 or 7.
func TestWeight(t *testing.T) {
	const period = 155
	l := load{To: 1000}
	for phase := range int64(period) {
		sum := 0.0
		for end := phase; end < l.To; end += period {
			sum += l.weight(end)
		}
		if math.Abs(sum*period/1000-1) > 0.02 {
			t.Fatalf("phase %d: %.2f batches; want %.2f", phase, sum, 1000.0/period)
		}
	}
}

// TestPause checks that the warm-up does not count as a pause, and that an unfinished pause does.
func TestPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l ledger
		l.watch(time.Now().Add(10 * time.Second))
		for _, step := range [][2]time.Duration{{7, 0}, {5, 2}, {1, 2}, {3, 3}} {
			<-time.After(step[0] * time.Second)
			if got := l.longestPause(); got != step[1]*time.Second {
				t.Errorf("%s; want %d s", got, step[1])
			}
			l.execute(nil)
		}
	})
}

// TestShares checks which replicas get a scenario's load.
func TestShares(t *testing.T) {
	for name, want := range map[string][4]float64{
		"outstanding-1200/prime-secure": {300, 300, 300, 300}, "outstanding-1200/raft": {0, 0, 1200, 0},
		"one-replica/smartbft-secure": {0, 0, 0, 1200}, "rate-30/prime-secure": {7.5, 7.5, 7.5, 7.5},
		"killed-leader/prime-secure": {0, 10, 10, 10},
		"one-replica/prime-secure":   {0, 0, 0, 1200}, "killed-leader/raft": {30, 30, 30, 30},
	} {
		for i := range want {
			if l := wanPart(t, "n4/10mbit/"+name).share(load{}, i+1, 3); float64(l.Slots)+l.Rate != want[i] {
				t.Errorf("%s: r%d gets %+v; want %v", name, i+1, l, want[i])
			}
		}
	}
}

// TestFaultHitsLeader checks that a run counts only if the faulty replica was the leader.
func TestFaultHitsLeader(t *testing.T) {
	early, later := []done{{}, {EarlyChanges: 1, LeaderChanges: 1}}, []done{{}, {LeaderChanges: 1}}
	if killedLeader.check(early) == nil || slowLeader.check(later) == nil {
		t.Error("a run with a faulty follower is accepted")
	}
	if err := errors.Join(killedLeader.check(later), normal.check(early), slowLeader.check(later[:1])); err != nil {
		t.Error(err)
	}
}

// TestWANTables checks that ratios compare each engine's best load, and that failed and doubtful runs are visible.
func TestWANTables(t *testing.T) {
	const low, high = "n4/10mbit/outstanding-1200/", "n4/10mbit/outstanding-3600/"
	r := results{Runs: []run{
		{Part: low + secureName, PerS: 1000}, {Part: high + secureName, Error: "crash"},
		{Part: high + secureName, PerS: 3000,
			WAN: wanFigures{Late: 0.03, LeaderChanges: 1, PauseMS: 6, DurationMS: 10}},
		{Part: low + smartSecureName, PerS: 1500}, {Part: high + smartSecureName, PerS: 100},
		{Part: "n4/10mbit/one-replica/smartbft-secure", PerS: 2000}, {Part: high + "raft", Error: "crash"},
		{Part: low + "prime-secure@old", PerS: 250},
	}}
	var text strings.Builder
	r.printWAN(&text)
	for _, want := range []string{
		"| outstanding-3600 | prime-secure | 3,000 |", "| raft |  |  |  |  |  |  |  | failed in 1 of 1 |",
		"| failed in 1 of 2; leader replaced in 1 of 2; machine too busy in 1 of 2; too short in 1 of 2 |",
		"| n = 4, 10 Mbit/s, 50 ms | 2.00 | 12.00 |", "| outstanding-1200 | 0.67 | 4.00 |",
	} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("no %q in\n%s", want, &text)
		}
	}
	if p := r.plotWAN().Panels; len(p) != 1 || len(p[0].Series) != 2 || len(p[0].Series[1].Points) != 2 {
		t.Errorf("%+v; want one panel with two points for each of two engines", p)
	}
}

// TestWANFlags checks the longer defaults of --wan, and the errors before the first measurement.
func TestWANFlags(t *testing.T) {
	parse := func(args string) (f flags) {
		_, err := kong.Must(&f, kong.Resolvers(kong.ResolverFunc(wanDefaults))).Parse(strings.Fields(args))
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	for args, want := range map[string]string{"": "2s 5s", "--wan": "5s 10s", "--duration 5s --wan": "5s 5s"} {
		if f := parse(args); f.WarmUp.String()+" "+f.Duration.String() != want {
			t.Errorf("%q: %s %s; want %s", args, f.WarmUp, f.Duration, want)
		}
	}
	for args, want := range map[string]string{
		"--wan --replicas 7": "n7/", "--wan --only mixed": "--revision", "--wan --prime ./missing": "make build",
		"--wan --only raft --revision missing": "--revision missing:",
	} {
		f := parse(args)
		if err := f.run(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", args, err, want)
		}
	}
}

func needSites(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("long test: needs network namespaces")
	}
	s, err := newSite(1, smartEngine().congestion)
	if err != nil {
		t.Skip(err)
	}
	s.close()
}

// TestRouter checks that a connection between two sites takes at least a round trip.
func TestRouter(t *testing.T) {
	needSites(t)
	n, address := networks[0], siteAddress(3)+":7100"
	r, err := newRouter(n, "cubic")
	if err != nil {
		t.Fatal(err)
	}
	defer r.close()
	err = r.sites[2].do(func() error {
		listener, err := net.Listen("tcp", address)
		if err != nil {
			return err
		}
		defer listener.Close()
		return r.sites[0].do(func() error {
			begin := time.Now()
			conn, err := net.DialTimeout("tcp", address, wait.Timeout)
			if err != nil {
				return err
			}
			if took := time.Since(begin); took < 2*n.Delay {
				t.Errorf("connected in %s", took)
			}
			return conn.Close()
		})
	})
	if seen := r.takeTraffic(); err != nil || seen[0].bytes == 0 || seen[1].bytes != 0 || seen[2].bytes == 0 {
		t.Errorf("%+v, %v; want traffic from r1 and r3", seen, err)
	}
}

// TestWANEngines runs each engine on emulated links. Its replicas must agree, and the updates must cross the links.
func TestWANEngines(t *testing.T) {
	needSites(t)
	b := newBench(t)
	for _, name := range []string{
		"n7/10mbit/rate-30/prime-secure", "n4/10mbit/killed-leader/smartbft-secure",
		"n4/10mbit/one-replica/smartbft-secure",
		"n7/10mbit/rate-30/smartbft-secure", "n4/10mbit/one-replica/raft",
	} {
		p := wanPart(t, name)
		r, err := b.measureWAN(t.Context(), p)
		if err != nil || r.Latency.Max < 100 || p.scenario.Condition == killedLeader && r.WAN.LeaderChanges == 0 {
			t.Errorf("%s: %+v, %v", name, r, err)
		}
	}
}
