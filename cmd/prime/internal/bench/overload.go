package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"syscall"
	"time"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime/internal/load"
	"github.com/primebft/prime/internal/lab/bench"
	"github.com/primebft/prime/internal/sys/figures"
)

const (
	overloadDuration = time.Minute
	// overloadClients is the number of clients for each replica. A client has at most a session window of updates
	// outstanding, so a few could not keep up the rate.
	overloadClients = 8
	// peakLegsPerOverload is how many times shorter than the overload each measurement of the peak is.
	peakLegsPerOverload = 6
)

// overload runs the overload benchmark for 4 and 7 replicas, or for the size that was asked for.
func (c *Command) overload(on *commandline.Invocation) error {
	if c.Dir != "" || c.Rate != 0 || len(c.Attack) > 0 || c.Through != "" {
		return commandline.UsageError(errors.New(
			"--overload: creates its own clusters and loads; omit --dir, --rate, --attack and --through"))
	}
	sizes := []int{4, 7}
	if c.Replicas != 0 || c.F != nil || c.K != nil {
		sizes = []int{c.Replicas}
	}
	var failed error
	for _, n := range sizes {
		one := *c
		one.Replicas = n
		r, why, err := one.overloadCluster(on)
		if err != nil {
			return err
		}
		if c.JSON {
			err = on.PrintLine(r)
		} else {
			printOverload(on.Out, r)
		}
		failed = errors.Join(failed, err, load.Verdict(r.Overload, why), r.Err())
	}
	return failed
}

// overloadCluster measures the peak throughput of one cluster, and then offers it a multiple of that.
func (c *Command) overloadCluster(on *commandline.Invocation) (*bench.OverloadReport, string, error) {
	sizes, err := c.Group()
	if err != nil {
		return nil, "", err
	}
	if c.Clients == 0 {
		c.Clients = min(overloadClients*sizes.N(), load.MaxClients)
	}
	if c.Duration == 0 {
		c.Duration = overloadDuration
	}
	syscall.Sync() // earlier writes and deletions, such as those of the previous cluster, could stall the disk later
	stage, err := c.stage(on)
	if err != nil {
		return nil, "", err
	}
	defer stage.Close()
	// On shared CPUs, busy replicas would slow the load generator down to the rate that they can handle.
	cpus, restore, err := stage.Cluster.SplitCPUs()
	if err != nil {
		return nil, "", err
	}
	defer restore()
	ctx, cancel := stage.Guard(on.Context, nil)
	defer cancel()
	// These clients keep the default retry interval: their second submissions are part of an overload.
	session, err := bench.Open(ctx, stage.Cluster, bench.Clients{Count: c.Clients, Through: bench.Port}, stage.Detector)
	if err != nil {
		return nil, "", commandline.Cause(ctx, err)
	}
	defer session.Close()
	r := &bench.OverloadReport{Replicas: sizes.N(), ReplicaCPUs: cpus}
	if r.PeakPerS, err = c.peak(ctx, on, session, sizes.N()); err != nil {
		return nil, "", commandline.Cause(ctx, err)
	}
	r.OfferedPerS = bench.Round(bench.OverloadFactor*r.PeakPerS, 0)
	c.Rate, c.Outstanding = r.OfferedPerS, 0
	fmt.Fprintf(on.Err, "%d replicas: %.0f updates/s for %s\n", sizes.N(), c.Rate, c.Duration)
	l := c.Load(sizes.N())
	l.WarmUp = benchWarmUp
	leg, memory, err := session.RunSampled(ctx, l)
	if err != nil {
		return nil, "", commandline.Cause(ctx, err)
	}
	outcome, err := session.Settle(ctx)
	if err != nil {
		return nil, "", commandline.Cause(ctx, err)
	}
	report := c.Report(stage.Cluster)
	report.Storage = c.Storage
	report.Fill(leg)
	report.Settle(outcome)
	r.Overload, r.RSSMiB, r.Share = &report, memory, bench.Round(bench.Unstalled(leg)/r.PeakPerS, 3)
	r.SubmittedPerS = bench.Round(r.OfferedPerS-float64(leg.Late)/c.Duration.Seconds(), 0)
	return r, outcome.Why, nil
}

// peak returns the highest throughput of several closed loops, in updates per second of unstalled time.
func (c *Command) peak(ctx context.Context, on *commandline.Invocation, s *bench.Session, n int) (float64, error) {
	best := 0.0
	for _, outstanding := range []int{30, 100, 300} {
		l := bench.Load{PayloadBytes: c.Payload, InFlight: outstanding * n, WarmUp: benchWarmUp,
			Duration: c.Duration / peakLegsPerOverload}
		fmt.Fprintf(on.Err, "%d replicas: %d outstanding per replica for %s\n", n, outstanding, l.Duration)
		leg, err := s.Run(ctx, l)
		if err != nil {
			return 0, err
		}
		warn(on, leg)
		best = max(best, bench.Unstalled(leg))
	}
	if best < 1 {
		return 0, errors.New("cannot measure the peak throughput: too few updates were acknowledged; use a longer --duration")
	}
	return bench.Round(best, 1), nil
}

// warn tells the user if a leg was too short for its latency.
func warn(on *commandline.Invocation, leg *bench.Leg) {
	if text := leg.Warning(); text != "" {
		fmt.Fprintln(on.Err, "warning:", text)
	}
}

func printOverload(w io.Writer, r *bench.OverloadReport) {
	load.Print(w, r.Overload)
	if r.ReplicaCPUs > 0 {
		fmt.Fprintf(w, "  %-12s %d for all replicas, the others for the load generator\n", "CPUs", r.ReplicaCPUs)
	}
	fmt.Fprintf(w, "  %-12s %s updates/s\n", "submitted", figures.Thousands(r.SubmittedPerS))
	fmt.Fprintf(w, "  %-12s %v MiB at the largest replica, at equal intervals\n", "memory", r.RSSMiB)
	fmt.Fprintf(w, "  %-12s %.0f %% of the peak of %s updates/s is left at %d times that load\n", "overload", 100*r.Share,
		figures.Thousands(r.PeakPerS), bench.OverloadFactor)
}
