package experiment_test

// The prices of whole replicas and clients; see docs/internals/prices.md. This is an external test, because package
// machine imports package experiment.

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/internal/sim/simtest"
)

const (
	clusterPrices  = "../testdata/prices-cluster.txt"
	release5Prices = "../testdata/prices-release5.txt"

	// A mean may rise or fall by these fractions, and by so many standard errors in addition.
	mayRise, mayFall, standardErrors = 0.03, 0.10, 4
	// mayFetch is an absolute tolerance, because a rare event may be missing from all recorded runs.
	mayFetch = 0.005

	minRuns, maxRuns = 2, 24
)

var loads = []load{
	{name: "unsigned-1", callers: 1, updates: 200, runs: 6},
	{name: "unsigned-100", callers: 100, updates: 8000, runs: 16},
	{name: "unsigned-1000", callers: 1000, updates: 16000, runs: 6},
	{name: "secure-1", callers: 1, clients: 1, updates: 200, runs: 6},
	{name: "secure-100", callers: 100, clients: 1, updates: 8000, runs: 16},
	{name: "secure-1000", callers: 1000, clients: 1, updates: 16000, runs: 6},
	{name: "clients-240", callers: 60, clients: 60, updates: 2000, runs: 6},
}

// TestClusterPrices compares the work per update with the recorded prices, or records it with -rewrite.
func TestClusterPrices(t *testing.T) {
	simtest.NotUnderRace(t)
	recorded, release5 := readBills(t, clusterPrices), readBills(t, release5Prices)
	for _, l := range loads {
		t.Run(l.name, func(t *testing.T) {
			now := bill{}
			switch {
			case profilesCPU() || flag.Lookup("test.memprofile").Value.String() != "":
				l.measure(t)
				t.Skip("one run was profiled, and not compared")
			case flag.Lookup("rewrite").Value.String() == "true":
				for range l.runs {
					now.add(l.measure(t))
				}
				defer func() {
					recorded[l.name] = now
					writeBills(t, clusterPrices, recorded)
				}()
			default:
				var changes []string
				if now, changes = l.check(t, recorded[l.name], maxRuns); len(changes) > 0 {
					t.Errorf("%s\nto accept this, run make prices LOADS=%s", strings.Join(changes, "\n"), l.name)
				}
			}
			t.Log(now.table(recorded[l.name], release5[l.name]))
		})
	}
}

// check adds runs until their mean agrees with the recorded prices. It discards no run.
func (l load) check(t *testing.T, recorded bill, most int) (now bill, changes []string) {
	now = bill{}
	for run := 1; run <= most && (run <= minRuns || len(changes) > 0); run++ {
		now.add(l.measure(t))
		changes = nil
		for _, name := range slices.Sorted(maps.Keys(now)) {
			before, after := recorded[name], now[name]
			deviation := before.deviation
			if run == maxRuns { // the recorded runs may have been unusually alike
				deviation = max(deviation, after.deviation)
			}
			low, high := before.limits(name, deviation)
			if after.mean > high {
				changes = append(changes, fmt.Sprintf("%s rose from %.5g to %.5g", name, before.mean, after.mean))
			} else if after.mean < low {
				changes = append(changes, fmt.Sprintf("%s fell from %.5g to %.5g", name, before.mean, after.mean))
			}
		}
	}
	return now, changes
}

// TestClusterPricesFindWaste plants two copies of each payload, and then a second submission of each update.
func TestClusterPricesFindWaste(t *testing.T) {
	simtest.NotUnderRace(t)
	for _, c := range []struct {
		load  string
		waste wasteful
		want  string
	}{
		{"unsigned-100", wasteful{copies: 2}, "allocations"},
		{"secure-1", wasteful{repeats: true},
			"steps allocated-bytes peer-bytes request-bytes reply-bytes ordinals syncs signatures verifications"},
	} {
		l := loads[slices.IndexFunc(loads, func(l load) bool { return l.name == c.load })]
		l.wrap = func(conn api.Conn) api.Conn { return wasteful{conn, c.waste.copies, c.waste.repeats} }
		_, changes := l.check(t, readBills(t, clusterPrices)[l.name], minRuns)
		t.Logf("%s: %q", l.name, changes)
		for name := range strings.FieldsSeq(c.want) {
			if !strings.Contains(strings.Join(changes, "\n"), name+" rose") {
				t.Errorf("%s: the rise of %s was not reported", l.name, name)
			}
		}
	}
}

type wasteful struct {
	api.Conn
	copies  int
	repeats bool
}

func (w wasteful) Submit(ctx context.Context, payload []byte) (api.Result, error) {
	for range w.copies {
		payload = bytes.Clone(payload)
	}
	result, err := w.Conn.Submit(ctx, payload)
	if err == nil && w.repeats {
		return w.Conn.Submit(ctx, payload)
	}
	return result, err
}

// estimate summarizes one count over several runs. deviation is the standard deviation of a single run.
type estimate struct{ mean, deviation, runs float64 }

// limits returns the range for the mean of maxRuns new runs.
func (e estimate) limits(name string, deviation float64) (low, high float64) {
	noise := standardErrors * deviation * math.Sqrt(1/max(1, e.runs)+1.0/maxRuns)
	if name == "fetched" {
		return 0, e.mean + noise + mayFetch
	}
	return e.mean*(1-mayFall) - noise, e.mean*(1+mayRise) + noise
}

// bill is the counts of one load, by name.
type bill map[string]estimate

// add includes a run, by Welford's method.
func (b bill) add(work map[string]float64) {
	for name, x := range work {
		e := b[name]
		mean := e.mean + (x-e.mean)/(e.runs+1)
		squares := e.deviation*e.deviation*(e.runs-1) + (x-e.mean)*(x-mean)
		b[name] = estimate{mean, math.Sqrt(squares / max(1, e.runs)), e.runs + 1}
	}
}

func (b bill) table(recorded, release5 bill) string {
	text := fmt.Sprintf("per update, mean of %.0f runs\n%-16s %10s %10s %10s %10s %10s  today/release 5",
		b["steps"].runs, "", "today", "deviation", "recorded", "limit", "release 5")
	for _, name := range slices.Sorted(maps.Keys(b)) {
		now, before, old := b[name], recorded[name], release5[name].mean
		_, limit := before.limits(name, before.deviation)
		text += fmt.Sprintf("\n%-16s %10.5g %10.3g %10.5g %10.5g %10.5g", name, now.mean, now.deviation, before.mean,
			limit, old)
		if old > 0 {
			text += fmt.Sprintf("  %.2f", now.mean/old)
		}
	}
	return text
}

// readBills reads a file of prices, by load.
func readBills(t *testing.T, path string) map[string]bill {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	bills := map[string]bill{}
	_, rows, _ := strings.Cut(string(text), "\n")
	for row := range strings.Lines(rows) {
		var load, name string
		var e estimate
		if _, err := fmt.Sscan(row, &load, &name, &e.mean, &e.deviation, &e.runs); err != nil {
			t.Fatalf("%s: %q: %v", path, row, err)
		}
		if bills[load] == nil {
			bills[load] = bill{}
		}
		bills[load][name] = e
	}
	return bills
}

func writeBills(t *testing.T, path string, bills map[string]bill) {
	t.Helper()
	text := fmt.Appendf(nil, "%-14s %-16s %11s %10s %5s\n", "load", "count", "mean", "deviation", "runs")
	for _, l := range loads {
		for _, name := range slices.Sorted(maps.Keys(bills[l.name])) {
			e := bills[l.name][name]
			text = fmt.Appendf(text, "%-14s %-16s %11.5g %10.3g %5.0f\n", l.name, name, e.mean, e.deviation, e.runs)
		}
	}
	if err := os.WriteFile(path, text, 0o644); err != nil {
		t.Fatal(err)
	}
}
