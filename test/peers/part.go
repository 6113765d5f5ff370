package main

import (
	"context"
	"fmt"
	"time"

	"github.com/primebft/prime/internal/lab/bench/latency"
	"github.com/primebft/prime/internal/lab/bench/stall"
)

// part is one measurement, which is made several times.
type part struct {
	name        string // durable/100/raft, or leader/cometbft/3s
	engine      string
	durable     bool
	outstanding int           // updates for each replica
	propose     time.Duration // with a slow leader: CometBFT's timeout
	slowLeader  bool          // measured without and with a leader that delays
}

// run is what was measured once.
type run struct {
	Part     string          `json:"part"`
	Attacked bool            `json:"attacked,omitempty"` // by a leader that delays
	PerS     float64         `json:"updates_per_s"`      // in the time in which the machine did not stand still
	Latency  latency.Summary `json:"latency_ms"`
	CPU      float64         `json:"cpu_us_per_update"` // of all replicas
	Stalled  float64         `json:"stalled_share"`     // of the measurement
	QuietS   float64         `json:"quiet_s,omitempty"` // without updates, before the only one of this run
}

// outstandings are how many updates are under way for each replica; behindSlowLeader are those with a slow leader.
var outstandings = []int{1, 10, 100, 1000}

const behindSlowLeader = 25

// proposeTimeouts of CometBFT with a slow leader: as delivered, and as fast networks may have it.
var proposeTimeouts = []time.Duration{3 * time.Second, 500 * time.Millisecond}

// parts are all there are, in the order of the tables.
func parts() (all []part) {
	for _, durable := range []bool{true, false} {
		for _, outstanding := range outstandings {
			for _, e := range engines() {
				all = append(all, part{name: partName(durable, outstanding, e.name), engine: e.name, durable: durable,
					outstanding: outstanding})
			}
		}
	}
	all = append(all, part{name: "leader/prime", engine: "prime", outstanding: behindSlowLeader, slowLeader: true})
	for _, timeout := range proposeTimeouts {
		all = append(all, part{name: fmt.Sprint("leader/cometbft/", timeout), engine: "cometbft",
			outstanding: behindSlowLeader, propose: timeout, slowLeader: true})
	}
	return append(all, part{name: quietPart})
}

func partName(durable bool, outstanding int, engine string) string {
	storage := "memory"
	if durable {
		storage = "durable"
	}
	return fmt.Sprintf("%s/%d/%s", storage, outstanding, engine)
}

// bench is what all measurements share.
type bench struct {
	self     string // this program
	prime    string // the prime command
	payload  int
	duration time.Duration
	quiet    time.Duration // see afterQuiet
	detector *stall.Detector
}

// measure makes one measurement of a part: two runs if its leader delays in one of them; of the quiet one, a run for
// each engine.
func (b *bench) measure(ctx context.Context, p part) ([]run, error) {
	switch {
	case p.name == quietPart:
		return b.afterQuiet(ctx)
	case !p.slowLeader:
		r, err := b.once(ctx, p, nil)
		return []run{r}, err
	case p.engine == "prime":
		return b.primeSlowLeader(ctx, p)
	}
	without, err := b.once(ctx, p, nil)
	if err != nil {
		return nil, err
	}
	with, err := b.once(ctx, p, func(s *setup) { s.Late = s.ID == 1 })
	with.Attacked = true
	return []run{without, with}, err
}

// once starts a cluster, measures it, and compares its replicas.
func (b *bench) once(ctx context.Context, p part, change func(*setup)) (run, error) {
	e, err := engineNamed(p.engine)
	if err != nil {
		return run{}, err
	}
	c, err := start(ctx, b.self, e, setup{Durable: p.durable, Propose: p.propose}, change)
	if err != nil {
		return run{}, err
	}
	defer c.close()
	from := stall.Now() + int64(warmUp)
	window := stall.Span{From: from, To: from + int64(b.duration)}
	all, err := c.run(p.outstanding, load{Bytes: b.payload, From: window.From, To: window.To})
	if err != nil {
		return run{}, fmt.Errorf("%s: %w", p.name, err)
	}
	updates := uint64(0)
	for _, d := range all {
		updates += d.Updates
	}
	if err := c.compare(updates); err != nil {
		return run{}, fmt.Errorf("%s: %w", p.name, err)
	}
	stalls, err := b.detector.Stalled(ctx, window)
	if err != nil {
		return run{}, err
	}
	return newRun(p, all, b.duration, stall.Total(stalls)), nil
}

// newRun puts together what the replicas have measured.
func newRun(p part, all []done, duration, stalled time.Duration) run {
	var (
		histogram latency.Histogram
		cpu       time.Duration
		longest   time.Duration
	)
	for _, d := range all {
		cpu += d.CPU
		longest = max(longest, d.Longest)
		for _, took := range d.Latencies {
			histogram.Add(time.Duration(took) * time.Microsecond)
		}
	}
	r := run{Part: p.name, Latency: histogram.Summary(), Stalled: stalled.Seconds() / duration.Seconds()}
	r.Latency.Max = latency.Milliseconds(longest)
	if updates := float64(histogram.Count()); updates > 0 {
		r.PerS = updates / max(duration-stalled, time.Millisecond).Seconds()
		r.CPU = float64(cpu.Microseconds()) / updates
	}
	return r
}
