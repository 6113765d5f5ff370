package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/internal/sys/chans"
)

// The overload benchmark offers OverloadFactor times the peak throughput, and requires that LeastShare of the peak is
// still executed.
const (
	OverloadFactor = 3
	LeastShare     = 0.7
)

// leastSubmitted is the share of the offered updates that must be submitted for the run to count as an overload.
const leastSubmitted = 0.9

// memorySamples is how often the replicas' memory is measured during an overload.
const memorySamples = 6

// OverloadReport is the result of prime bench --overload for one cluster.
type OverloadReport struct {
	Replicas      int     `json:"replicas"`
	ReplicaCPUs   int     `json:"replica_cpus"`    // reserved for the replicas; 0: shared with the load generator
	PeakPerS      float64 `json:"peak_per_s"`      // the best closed-loop throughput, in unstalled time
	OfferedPerS   float64 `json:"offered_per_s"`   // the rate at which updates were due
	SubmittedPerS float64 `json:"submitted_per_s"` // the rate at which they were given to the clients
	Share         float64 `json:"share_of_peak"`   // throughput under overload, in unstalled time
	// RSSMiB is the largest resident memory of any replica, at equal intervals during the overload.
	RSSMiB   []float64 `json:"rss_mib"`
	Overload *Report   `json:"overload"`
}

// Err reports whether the cluster has not degraded gracefully.
func (r *OverloadReport) Err() error {
	var all []error
	if r.SubmittedPerS < leastSubmitted*r.OfferedPerS {
		all = append(all, fmt.Errorf("%d replicas under overload: only %.0f of %.0f updates/s were submitted; use a "+
			"machine with more idle CPUs", r.Replicas, r.SubmittedPerS, r.OfferedPerS))
	}
	if r.Share < LeastShare {
		all = append(all, fmt.Errorf("%d replicas under overload: %.1f %% of the peak throughput is left, and %.0f %% "+
			"is required", r.Replicas, 100*r.Share, 100*LeastShare))
	}
	if changes := r.Overload.ViewChanges; changes > 0 {
		all = append(all, fmt.Errorf("%d replicas under overload: %d correct leaders were replaced", r.Replicas, changes))
	}
	return errors.Join(all...)
}

// RunSampled is Run, and also returns the largest resident memory of any replica in MiB, at equal intervals.
func (s *Session) RunSampled(ctx context.Context, l Load) (*Leg, []float64, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	samples := make(chan []float64, 1)
	l.Began = func(window Span) {
		go func() {
			var all []float64
			for i := range int64(memorySamples) {
				due := window.From + (window.To-window.From)*(i+1)/memorySamples
				_ = chans.Sleep(ctx, time.Duration(due-s.clock.Now()))
				all = append(all, s.largestRSS())
			}
			samples <- all
		}()
	}
	leg, err := s.Run(ctx, l)
	if err != nil {
		return nil, nil, err
	}
	return leg, <-samples, nil
}

// largestRSS is the largest resident memory of any replica in MiB; 0 if it is not known.
func (s *Session) largestRSS() float64 {
	most := int64(0)
	for _, r := range s.Cluster.Running() {
		if u, err := r.Usage(); err == nil {
			most = max(most, u.RSS)
		}
	}
	return Round(float64(most)/(1<<20), 1)
}

// latenciesPerRun is how many times its 99th percentile latency a run has to last.
const latenciesPerRun = 10

// Warning says that a leg was too short for the latency that it saw; "" if it was long enough. Such a leg measures
// queues that are still filling, and misses the slowest updates.
func (l *Leg) Warning() string {
	if l.Updates == 0 {
		return fmt.Sprintf("the run is too short: no update was acknowledged in %s; use a longer --duration", l.Duration)
	}
	p99 := l.Histogram.Quantile(0.99)
	if l.Duration >= latenciesPerRun*p99 {
		return ""
	}
	return fmt.Sprintf("the run is too short: it lasted %s at a p99 latency of %s, so the figures may not show a steady "+
		"state; use --duration %s or more, or less load", l.Duration, p99.Round(time.Millisecond),
		(latenciesPerRun*p99).Truncate(time.Second)+time.Second)
}
