package lab

import (
	"fmt"
	"io"

	"github.com/primebft/prime/cmd/prime/internal/load"
	"github.com/primebft/prime/internal/lab/scenario"
	"github.com/primebft/prime/internal/sys/figures"
)

// printReport shows a report to people.
func printReport(w io.Writer, r *scenario.Report) {
	load.Print(w, &r.Report)
	row := func(name, format string, args ...any) {
		fmt.Fprintf(w, "  %-12s %s\n", name, fmt.Sprintf(format, args...))
	}
	for _, e := range r.Events {
		name := fmt.Sprintf("at %.1f s", e.AtS)
		row(name, "%s", e.Text)
		if e.Problem != "" {
			row("", "problem: %s", e.Problem)
		}
		row("", "outage %s, latency p50 %s before, p99 %s during, p50 %s after; settled at %.1f s, %d view changes",
			ms(e.OutageMS), ms(e.LatencyMS.BeforeP50), ms(e.LatencyMS.DuringP99), ms(e.LatencyMS.AfterP50), e.SettledS, e.ViewChanges)
		for _, b := range e.Back {
			if b.MS == nil {
				row("", "r%d did not recover; it received %s bytes", b.Replica, figures.Thousands(float64(b.Bytes)))
				continue
			}
			row("", "r%d recovered after %s, %s ordinals by %s, %s bytes received, %s of them state", b.Replica, ms(b.MS),
				figures.Thousands(float64(b.Ordinals)), b.By, figures.Thousands(float64(b.Bytes)),
				figures.Thousands(float64(b.State)))
			if s := b.Start; s != nil {
				row("", "it replayed %s bytes of its WAL in %.1f ms: %s inputs after a protocol snapshot of %s bytes, as "+
					"of ordinal %d",
					figures.Thousands(float64(s.LogBytes)),
					s.MS, figures.Thousands(float64(s.Inputs)), figures.Thousands(float64(s.ImageBytes)), s.Ordinal)
			}
		}
		if e.AcceptableMS != nil {
			row("", "just before, the acceptable turnaround was %s, and the limit for suspicion %s",
				ms(e.AcceptableMS), ms(e.LimitMS))
		}
	}
	for _, c := range r.Changes {
		why := c.Because
		if why == "" {
			why = fmt.Sprintf("its own clock stalled for at most %.0f ms", c.OwnGapMS)
		}
		row("view", "%d at %.1f s: r%d after r%d (%s), in %.0f ms", c.View, c.AtS, c.Leader, c.OldLeader, why, c.TookMS)
	}
	if r.BoundMS != nil {
		row("bound", "%.0f ms at the measured delays (%.0f ms in the status), plus %.0f ms per view change; "+
			"%d of %d checked updates exceeded it; the longest took %.0f ms",
			*r.BoundMS, r.BoundTerms.PublishedMS, r.BoundTerms.ViewChangeMS, r.OverBound, r.Judged, r.WorstMS)
	}
	if r.Network != nil {
		printNetwork(w, r)
	}
	if r.NoQuorumS > 0 {
		row("no quorum", "for %.1f s fewer replicas than a quorum were running, correct and connected; "+
			"the latency bound does not apply then", r.NoQuorumS)
	}
	if len(r.LeftBehind) > 0 {
		row("left behind", "%s: down for longer than the other replicas keep history", scenario.Names(r.LeftBehind))
	}
}

func ms(x *float64) string {
	if x == nil {
		return "none"
	}
	return fmt.Sprintf("%.1f ms", *x)
}

// printTrials shows what several runs have in common.
func printTrials(w io.Writer, s *scenario.Summary) {
	fmt.Fprintf(w, "%d trials: agreed %v, lost %d acknowledged updates\n", s.Trials, s.Agreed, s.Lost)
	spread := func(v *scenario.Spread) string {
		if v == nil {
			return "none"
		}
		return fmt.Sprintf("%.1f (%.1f to %.1f)", v.Median, v.Min, v.Max)
	}
	for _, e := range s.Events {
		fmt.Fprintf(w, "  at %.1f s  %s\n", e.AtS, e.What)
		fmt.Fprintf(w, "    outage %s ms, raw %s ms; %s view changes\n", spread(e.OutageMS), spread(e.OutageRawMS), spread(e.ViewChanges))
		fmt.Fprintf(w, "    latency p50 before %s, p99 during %s, p50 after %s ms\n", spread(e.BeforeP50), spread(e.DuringP99), spread(e.AfterP50))
		if e.MedianToAcceptable != nil {
			fmt.Fprintf(w, "    acceptable turnaround %s ms, limit %s ms: the median outage is %.2f times the acceptable turnaround\n",
				spread(e.AcceptableMS), spread(e.LimitMS), *e.MedianToAcceptable)
		}
	}
}
