package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"strconv"

	"github.com/primebft/prime/internal/lab/bench/latency"
)

// patient is a leader of Prime that delays for as long as it keeps its place; `prime lab` knows the same.
const patient = "delay patient"

// primeLeg is what is wanted of a report of prime bench.
type primeLeg struct {
	PerS    float64         `json:"throughput_per_s_unstalled"`
	Latency latency.Summary `json:"latency_ms"`
	CPU     float64         `json:"cpu_us_per_update"`
	Stalled float64         `json:"host_stall_share"`
	Agreed  bool            `json:"agreed"`
	Lost    int             `json:"lost"`
}

// primeSlowLeader lets the prime command measure: programs that embed the library contain no compromised replicas.
func (b *bench) primeSlowLeader(ctx context.Context, p part) ([]run, error) {
	cmd := exec.CommandContext(ctx, b.prime, "bench", "--attack", "leader "+patient, "--rounds", "1", "--json",
		"--storage", "ephemeral", "--outstanding", strconv.Itoa(p.outstanding), "--payload", strconv.Itoa(b.payload),
		"--duration", b.duration.String(), "--auth", "replica")
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s bench: %w: %s", b.prime, err, bytes.TrimSpace(said.Bytes()))
	}
	var report struct{ Without, With []primeLeg }
	if err := json.Unmarshal(out, &report); err != nil {
		return nil, fmt.Errorf("%s bench: %w", b.prime, err)
	}
	var runs []run
	for i, legs := range [][]primeLeg{report.Without, report.With} {
		if len(legs) != 1 || !legs[0].Agreed || legs[0].Lost != 0 {
			return nil, fmt.Errorf("%s bench: its replicas did not agree, or its report has changed: %s", b.prime, out)
		}
		l := legs[0]
		runs = append(runs,
			run{Part: p.name, Attacked: i == 1, PerS: l.PerS, Latency: l.Latency, CPU: l.CPU, Stalled: l.Stalled})
	}
	return runs, nil
}
