package simulate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/internal/sim/attack/shape"
	"github.com/primebft/prime/internal/sim/latency"
	"github.com/primebft/prime/internal/sys/figures"
)

// latencyFlags select the simulation of the latency bound.
type latencyFlags struct {
	Bound    bool   `help:"Check the latency bound with a new cluster's limits, on limited links, CPUs and disks."`
	Search   bool   `help:"With --bound: search each seed's cluster for the attack that causes the longest wait."`
	Steps    int    `placeholder:"100" help:"With --search: number of attacks to try for each seed."`
	Strategy string `placeholder:"RULES" help:"With --bound: run this attack, as a search prints it, or none."`
}

// latencySum is the output of prime sim --bound --json.
type latencySum struct {
	Runs       int        `json:"runs"`
	Violations violations `json:"violations"`
	latency.Counts
	defaultShare
	JudgedShare    float64       `json:"judged_share"`           // of the accepted updates
	ByzantineShare float64       `json:"byzantine_leader_share"` // of the judged updates
	Seeds          []latencySeed `json:"seeds"`
}

// latencySeed is the result of one seed, or of its search.
type latencySeed struct {
	Seed      uint64  `json:"seed"`
	Preset    string  `json:"preset"`
	Replicas  int     `json:"replicas"`
	BoundMS   float64 `json:"bound_ms"`   // within one view
	InViewMS  float64 `json:"in_view_ms"` // longest wait within one view
	LongestMS float64 `json:"longest_ms"` // longest wait, view changes included
	Closest   float64 `json:"closest"`    // highest ratio of a wait to its limit
	Replay    string  `json:"replay"`     // of the run with the violation, or else with that ratio
}

// latencyOptions checks the flags of --bound.
func (c *Command) latencyOptions() (o latency.Options, err error) {
	switch {
	case !c.Bound:
		return o, errors.New("--search, --steps, --strategy: available only with --bound; add it")
	case c.Experiment != "" || c.Life || c.Delivered || c.Epochs || c.Resets || c.Disks || c.Mixed || c.Generated ||
		c.RealSignatures || c.Upgrade != "" || c.Rules != 0 || c.WAN != "" || len(c.Attack) > 0:
		return o, errors.New("--bound: the seed selects the cluster, links and attacks; omit the flags of other modes")
	case c.Steps < 0 || c.Steps > 0 && !c.Search:
		return o, errors.New("--steps: specify a positive number, together with --search")
	case c.Long != 0 && (c.Long < time.Second || c.Long > time.Hour):
		return o, errors.New("--long: with --bound, specify a duration from 1s to 1h")
	}
	o = latency.Options{Length: c.Long, Timeout: c.SeedTimeout}
	if c.Strategy != "" {
		if o.Strategy, err = shape.Parse(c.Strategy); err != nil {
			return o, fmt.Errorf("--strategy: %w", err)
		}
	}
	return o, nil
}

// checkLatency runs prime sim --bound.
func (c *Command) checkLatency(on *commandline.Invocation) error {
	options, err := c.latencyOptions()
	first, last, seedsErr := parseSeeds(c.Seeds)
	if err := cmp.Or(err, seedsErr); err != nil {
		return commandline.UsageError(err)
	}
	options.Trace = c.trace(on)
	var mu sync.Mutex // for on.Err
	sum, began := latencySum{Violations: violations{}, Seeds: []latencySeed{}}, time.Now()
	c.eachSeed(on.Context, first, last, func(seed uint64) func() {
		o, shown := options, time.Now()
		o.Seed = seed
		f, failure := c.latencyOf(on.Context, o, began, func(f latency.Finding) {
			mu.Lock()
			defer mu.Unlock()
			if time.Since(shown) > 10*time.Second {
				shown = time.Now()
				fmt.Fprintf(on.Err, "seed %d: %d attacks tried, %.0f %% of the bound\n", seed, f.Runs, 100*f.Closest)
			}
		})
		return func() {
			mu.Lock()
			defer mu.Unlock()
			if err = cmp.Or(err, failure); f.Runs > 0 {
				sum.add(on.Err, &f)
			}
		}
	})
	slices.SortFunc(sum.Seeds, func(a, b latencySeed) int { return cmp.Compare(a.Seed, b.Seed) })
	return cmp.Or(c.conclude(on, &sum, sum.print, sum.Violations, len(sum.Seeds), "seeds"), err)
}

// latencyOf runs or searches one seed. --for also ends a search that is in progress.
func (c *Command) latencyOf(ctx context.Context, o latency.Options, began time.Time,
	progress func(latency.Finding)) (latency.Finding, error) {
	if !c.Search {
		r, err := latency.Run(ctx, o)
		if err != nil {
			return latency.Finding{}, err
		}
		return latency.Finding{Report: r, Worst: o, Runs: 1}, nil
	}
	if c.For > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, began.Add(c.For))
		defer cancel()
	}
	f, err := latency.Search(ctx, o, cmp.Or(c.Steps, latency.DefaultSteps), progress)
	if errors.Is(err, context.DeadlineExceeded) {
		err = nil
	}
	return f, err
}

// add takes a seed into account, and reports it on w.
func (s *latencySum) add(w io.Writer, f *latency.Finding) {
	seed, replay, ms := f.Worst.Seed, f.Worst.Replay(), figures.Milliseconds
	s.Runs += f.Runs
	s.countDefault(f.Default, f.Runs)
	s.Add(f.Counts)
	s.JudgedShare = float64(s.Judged) / float64(max(1, s.Accepted))
	s.ByzantineShare = float64(s.UnderAttack) / float64(max(1, s.Judged))
	s.Seeds = append(s.Seeds, latencySeed{seed, string(f.Preset), f.Replicas, ms(f.Bound), ms(f.InView), ms(f.Longest),
		f.Closest, replay})
	fmt.Fprintf(w, "seed %d (%s): longest wait %.0f ms, at most %.0f %% of the bound\n", seed, f.Cluster, ms(f.Longest),
		100*f.Closest)
	if f.Violation != "" {
		s.Violations = append(s.Violations, violation{Seed: seed, What: f.Violation, Replay: replay})
		fmt.Fprintf(w, "  violation: %s\n", f.Violation)
	}
	if f.Violation != "" || f.Runs > 1 {
		fmt.Fprintf(w, "  replay: %s\n", replay)
	}
}

func (s *latencySum) print(w io.Writer) {
	fmt.Fprintf(w, "%d simulations, %d violations; %.0f s of simulated time, %d view changes, %d checkpoints, "+
		"%d state transfers\n", s.Runs, len(s.Violations), s.VirtualS, s.Views, s.Checkpoints, s.Transfers)
	s.printDefault(w, s.Runs)
	fmt.Fprintf(w, "%d of %d accepted updates judged (%.1f %%), %.1f %% of them under a Byzantine leader; "+
		"%d more timed from the end of a recovery\n", s.Judged, s.Accepted, 100*s.JudgedShare, 100*s.ByzantineShare,
		s.Deferred)
	cluster := func(a, b latencySeed) int { return cmp.Or(cmp.Compare(a.Preset, b.Preset), a.Replicas-b.Replicas) }
	var rows []latencySeed
	for _, r := range slices.SortedStableFunc(slices.Values(s.Seeds), cluster) {
		if len(rows) == 0 || cluster(rows[len(rows)-1], r) != 0 {
			rows = append(rows, r)
		}
		row := &rows[len(rows)-1]
		if row.LongestMS = max(row.LongestMS, r.LongestMS); r.InViewMS > row.InViewMS {
			row.InViewMS, row.BoundMS, row.Seed = r.InViewMS, r.BoundMS, r.Seed
		}
	}
	for _, r := range rows {
		fmt.Fprintf(w, "%s, n = %d: longest wait within a view %.0f of %.0f ms (seed %d); with view changes %.0f ms\n",
			r.Preset, r.Replicas, r.InViewMS, r.BoundMS, r.Seed, r.LongestMS)
	}
}
