package main

import (
	"fmt"
	"io"
	"math"
	"runtime"
	"strings"

	"github.com/primebft/prime/internal/lab/chart"
)

// print writes the tables in Markdown.
func (r *results) print(w io.Writer) {
	fmt.Fprintf(w, "Updates of %d bytes, %d replicas that share %d processors, medians.\n\n", r.Payload, replicas,
		runtime.NumCPU())
	for _, durable := range []bool{true, false} {
		r.printStorage(w, durable)
	}
	r.printQuiet(w)
	r.printLeaders(w)
	fmt.Fprintln(w, "| engine | version | signs | stores, if durable | how long a leader may delay others |")
	fmt.Fprintln(w, "|---|---|---|---|---|")
	for _, e := range engines() {
		fmt.Fprintf(w, "| %s | %s | %s | %s | %s |\n", e.name, r.Versions[e.name], e.signs, e.stores, e.delay)
	}
}

// printStorage has a row for each load, and three columns for each engine.
func (r *results) printStorage(w io.Writer, durable bool) {
	title, rule := "| in memory, outstanding per replica |", "|--:|"
	if durable {
		title = "| durable, outstanding per replica |"
	}
	for _, e := range engines() {
		title += fmt.Sprintf(" %s: updates/s | p50 ms | CPU µs/update |", e.name)
		rule += "--:|--:|--:|"
	}
	var rows strings.Builder
	for _, outstanding := range outstandings {
		row, measured := fmt.Sprintf("| %s |", thousands(float64(outstanding))), false
		for _, e := range engines() {
			runs := r.of(partName(durable, outstanding, e.name), false)
			if len(runs) == 0 {
				row += " | | |"
				continue
			}
			measured = true
			row += fmt.Sprintf(" %s | %.1f | %.0f |", thousands(middle(runs, perS)), middle(runs, p50),
				middle(runs, cpu))
		}
		if measured {
			rows.WriteString(row + "\n")
		}
	}
	if rows.Len() > 0 {
		fmt.Fprintf(w, "%s\n%s\n%s\n", title, rule, rows.String())
	}
}

// printLeaders compares slow leaders with quick ones.
func (r *results) printLeaders(w io.Writer) {
	var rows strings.Builder
	for _, p := range parts() {
		runs, attacked := r.of(p.name, false), r.of(p.name, true)
		if !p.slowLeader || len(runs) == 0 || len(attacked) == 0 {
			continue
		}
		name := p.engine
		if p.propose > 0 {
			name += fmt.Sprintf(", propose timeout %s", p.propose)
		}
		fmt.Fprintf(&rows, "| %s |", name)
		for _, runs := range [][]run{runs, attacked} {
			fmt.Fprintf(&rows, " %s | %.0f | %.0f | %.0f |", thousands(middle(runs, perS)), middle(runs, p50),
				middle(runs, mean), middle(runs, longest))
		}
		rows.WriteString("\n")
	}
	if rows.Len() > 0 {
		fmt.Fprintf(w, "| %d outstanding in all | updates/s | p50 ms | mean ms | longest ms "+
			"| slow leader: updates/s | p50 ms | mean ms | longest ms |\n|---|%s\n%s\n",
			behindSlowLeader*replicas, strings.Repeat("--:|", 8), rows.String())
	}
}

func perS(r run) float64    { return r.PerS }
func p50(r run) float64     { return r.Latency.P50 }
func mean(r run) float64    { return r.Latency.Mean }
func longest(r run) float64 { return r.Latency.Max }
func cpu(r run) float64     { return r.CPU }

// plot is throughput over load, one panel for each kind of storage.
func (r *results) plot() *chart.Chart {
	c := &chart.Chart{X: "outstanding updates per replica", LogX: true}
	c.Title = fmt.Sprintf("Updates of %d bytes on %d replicas that share a machine", r.Payload, replicas)
	for _, durable := range []bool{true, false} {
		panel := chart.Panel{Y: "updates/s, in memory", LogY: true}
		if durable {
			panel.Y = "updates/s, durable"
		}
		for colour, e := range engines() {
			s := chart.Series{Name: e.name, Style: chart.Dotted, Colour: colour}
			for _, outstanding := range outstandings {
				y := math.NaN()
				if runs := r.of(partName(durable, outstanding, e.name), false); len(runs) > 0 {
					y = middle(runs, perS)
				}
				s.Points = append(s.Points, chart.Point{X: float64(outstanding), Y: y})
			}
			panel.Series = append(panel.Series, s)
		}
		c.Panels = append(c.Panels, panel)
	}
	return c
}

// thousands is a whole number for people: 12,345.
func thousands(x float64) string {
	digits := fmt.Sprintf("%.0f", x)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}
