package bench

import (
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime/internal/load"
	"github.com/primebft/prime/internal/lab/bench"
	"github.com/primebft/prime/internal/sys/figures"
)

// tableDuration is how long each leg of the table takes unless it is told.
const tableDuration = 4 * time.Second

// table measures and prints a table of several sizes and loads.
func (c *Command) table(on *commandline.Invocation) error {
	if c.Dir != "" || c.JSON || c.Rate != 0 {
		return commandline.UsageError(errors.New(
			"--table: creates its own clusters and loads; omit --dir, --json and --rate"))
	}
	sizes := []int{4, 7}
	if c.Replicas != 0 {
		sizes = []int{c.Replicas}
	}
	var failed error
	var rows []*bench.Report
	for _, n := range sizes {
		for _, outstanding := range []int{1, 10, 100, 1000} {
			leg := *c
			leg.Replicas, leg.Outstanding, leg.Floor, leg.Clients = n, outstanding, true, 0
			if leg.Duration == 0 {
				leg.Duration = tableDuration
			}
			fmt.Fprintf(on.Err, "%d replicas, auth %s, %d outstanding\n", n, c.Auth, outstanding)
			report, why, err := leg.bench(on)
			if err != nil {
				return err
			}
			failed = errors.Join(failed, load.Verdict(report, why))
			rows = append(rows, report)
		}
	}
	printTable(on, rows)
	return failed
}

// printTable prints what was measured in Markdown.
func printTable(on *commandline.Invocation, rows []*bench.Report) {
	fmt.Fprintln(on.Out, "| n | auth | outstanding per replica | updates/s | p50 ms | p99 ms | CPU µs/update | RSS "+
		"MiB | bytes sent/update | stalled | floor/s | of the floor | floor to TLS |")
	fmt.Fprintln(on.Out, "|--:|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|")
	for _, r := range rows {
		fmt.Fprintf(on.Out, "| %d | %s | %d | %s | %.1f | %.1f | %.0f | %.0f | %s | %.0f %% | %s | %.1f %% | %.2f |\n",
			r.Replicas, r.Auth,
			r.Outstanding, figures.Thousands(r.ThroughputPerSUnstalled), r.LatencyMS.P50, r.LatencyMS.P99, r.CPUUsPerUpdate,
			mean(r.RSSMiB),
			figures.Thousands(r.BytesSentPerUpdate), 100*r.HostStallShare, figures.Thousands(r.FloorReport.ThroughputPerS),
			100*r.Ratio, r.TLSRatio)
	}
	fmt.Fprintln(on.Out, "\n| n | auth | lone update p50 ms | six rounds ms | ratio |")
	fmt.Fprintln(on.Out, "|--:|---|--:|--:|--:|")
	for i, r := range rows {
		if i > 0 && rows[i-1].Replicas == r.Replicas {
			continue
		}
		var lone, six, ratios []float64 // all rows of one size measure the same here
		for _, same := range rows {
			if same.Replicas == r.Replicas {
				lone, six = append(lone, same.LoneMS), append(six, same.RoundMS)
				ratios = append(ratios, same.LatencyRatio)
			}
		}
		fmt.Fprintf(on.Out, "| %d | %s | %.2f | %.2f | %.2f |\n", r.Replicas, r.Auth, bench.Median(lone), bench.Median(six),
			bench.Median(ratios))
	}
}

// mean of the values; 0 if there are none.
func mean(values map[int]float64) float64 {
	sum := 0.0
	for _, v := range values {
		sum += v
	}
	return bench.Ratio(sum, float64(len(values)))
}
