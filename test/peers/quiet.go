package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/primebft/prime/internal/lab/bench/latency"
)

// quietPart is the name of the part in which clusters are left alone; its runs are quiet/ENGINE.
const quietPart = "quiet"

// afterQuiet lets durable clusters of all engines order an update and sit out the same time side by side. Then each
// gets one update, one engine after the other.
func (b *bench) afterQuiet(ctx context.Context) ([]run, error) {
	var clusters []*cluster
	for _, e := range engines() {
		c, err := b.start(ctx, e.name, setup{Durable: true}, nil)
		if err != nil {
			return nil, err
		}
		defer c.close()
		if _, err := c.lone(b.payload); err != nil {
			return nil, fmt.Errorf("%s: %w", e.name, err)
		}
		clusters = append(clusters, c)
	}
	select {
	case <-time.After(b.quiet):
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	var runs []run
	for i, e := range engines() {
		took, err := clusters[i].lone(b.payload)
		if err == nil {
			err = clusters[i].compare(2)
		}
		if err != nil {
			return nil, fmt.Errorf("%s, after the quiet time: %w", e.name, err)
		}
		ms := latency.Milliseconds(took)
		runs = append(runs, run{Part: quietPart + "/" + e.name, QuietS: b.quiet.Seconds(),
			Latency: latency.Summary{Mean: ms, P50: ms, Max: ms}})
	}
	return runs, nil
}

// lone is how long one update takes at the last replica that takes any: with Prime that is not the first leader.
func (c *cluster) lone(bytes int) (time.Duration, error) {
	for i := len(c.processes) - 1; i >= 0; i-- {
		if p := c.processes[i]; p.takes {
			if err := p.orders.Encode(order{Load: load{Slots: 1, Bytes: bytes, Least: 1}}); err != nil {
				return 0, err
			}
			a, err := p.answer()
			return a.Done.Longest, err
		}
	}
	return 0, errors.New("no replica takes updates")
}

// printQuiet has a row for each quiet time that was measured, and a column for each engine.
func (r *results) printQuiet(w io.Writer) {
	title, rule := "| durable, first result after |", "|--:|"
	for _, e := range engines() {
		title, rule = title+fmt.Sprintf(" %s: ms |", e.name), rule+"--:|"
	}
	var rows strings.Builder
	shown := map[float64]bool{0: true}
	for _, first := range r.Runs {
		if shown[first.QuietS] {
			continue
		}
		shown[first.QuietS] = true
		fmt.Fprintf(&rows, "| %g s without updates |", first.QuietS)
		for _, e := range engines() {
			var runs []run
			for _, run := range r.of(quietPart+"/"+e.name, false) {
				if run.QuietS == first.QuietS {
					runs = append(runs, run)
				}
			}
			fmt.Fprintf(&rows, " %.1f |", middle(runs, p50))
		}
		rows.WriteString("\n")
	}
	if rows.Len() > 0 {
		fmt.Fprintf(w, "%s\n%s\n%s\n", title, rule, rows.String())
	}
}
