package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/primebft/prime/internal/lab/chart"
)

// maxLate is the share of late packets or arrivals above which a run measures the machine rather than the engine.
const maxLate = 0.02

// printWAN writes Markdown tables for each network: the figures, and their ratios.
func (r *results) printWAN(w io.Writer) {
	fmt.Fprintf(w, "Updates of %d bytes, durable replicas on emulated links. Medians over the rounds, and ratios of "+
		"throughput (and of p50).\nRaft has no clients: its updates are unsigned calls in its leader.\n\n", r.Payload)
	commits := r.commits()
	for _, n := range networks {
		var rows strings.Builder
		for _, s := range n.scenarios() {
			for _, e := range wanEngines(commits) {
				rows.WriteString(r.wanRow(s.part(e)))
			}
		}
		if rows.Len() > 0 {
			fmt.Fprintf(w, "| %s | engine | updates/s | p50 ms | longest ms | longest pause ms | mean uplink kbit/s "+
				"| busiest | dropped %% | notes |\n|---|---|%s---|\n%s\n", n, strings.Repeat("--:|", 7), &rows)
		}
		printTable(w, n.String(), n.scenarios(), scenario.name, pairs(commits), func(s scenario, p pair) string {
			return ratio(r.of(s.part(p[0]).name, false), r.of(s.part(p[1]).name, false))
		})
	}
	printTable(w, "peak throughput", networks, network.String, pairs(commits), func(n network, p pair) string {
		return ratio(r.peak(n, p[0]), r.peak(n, p[1]))
	})
}

// peak returns an engine's runs with the number of outstanding updates that gives it the highest median throughput.
func (r *results) peak(n network, engine string) (best []run) {
	for _, s := range n.scenarios() {
		runs := r.of(s.part(engine).name, false)
		if s.Condition == normal && s.Outstanding > 0 && middle(runs, perS) > middle(best, perS) {
			best = runs
		}
	}
	return best
}

// wanRow is empty if the part has not been measured.
func (r *results) wanRow(p part) string {
	all := slices.DeleteFunc(slices.Clone(r.Runs), func(r run) bool { return r.Part != p.name })
	if len(all) == 0 {
		return ""
	}
	runs, cells := r.of(p.name, false), []string{p.scenario.name(), p.engine}
	for _, figure := range []func(run) float64{
		perS, p50, longest,
		func(r run) float64 { return r.WAN.PauseMS },
		func(r run) float64 { return r.WAN.MeanKbit },
		func(r run) float64 { return r.WAN.BusiestKbit },
		func(r run) float64 { return 100 * r.WAN.Dropped },
	} {
		cell := ""
		if runs != nil {
			cell = thousands(middle(runs, figure))
		}
		cells = append(cells, cell)
	}
	return fmt.Sprintf("| %s | %s |\n", strings.Join(cells, " | "), notes(all))
}

// notes lists the events that a median would hide.
func notes(runs []run) string {
	var list []string
	note := func(text string, applies func(run) bool) {
		if count := len(runs) - len(slices.DeleteFunc(slices.Clone(runs), applies)); count > 0 {
			list = append(list, fmt.Sprintf("%s in %d of %d", text, count, len(runs)))
		}
	}
	note("failed", run.failed)
	note("leader replaced", func(r run) bool { return r.WAN.LeaderChanges > 0 })
	note("machine too busy", func(r run) bool { return r.WAN.Late > maxLate })
	note("too short", func(r run) bool { return 2*r.WAN.PauseMS > r.WAN.DurationMS })
	note("rate not reached", func(r run) bool { return r.Behind })
	note("generator late", func(r run) bool { return r.Late > maxLate })
	return strings.Join(list, "; ")
}

// plotWAN is latency over throughput without faults, with one panel for each network.
func (r *results) plotWAN() *chart.Chart {
	c := &chart.Chart{X: "updates/s", Title: fmt.Sprintf("Median latency of %d-byte updates, in ms", r.Payload)}
	for _, n := range networks {
		panel := chart.Panel{Y: n.String()}
		for colour, e := range engines() {
			series := chart.Series{Name: e.name, Style: chart.Dotted, Colour: colour}
			for _, s := range n.scenarios() {
				if runs := r.of(s.part(e.name).name, false); runs != nil && s.Condition == normal {
					series.Points = append(series.Points, chart.Point{X: middle(runs, perS), Y: middle(runs, p50)})
				}
			}
			if series.Points != nil {
				panel.Series = append(panel.Series, series)
			}
		}
		if panel.Series != nil {
			c.Panels = append(c.Panels, panel)
		}
	}
	return c
}
