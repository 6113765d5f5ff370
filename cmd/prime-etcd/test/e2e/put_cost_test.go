package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
)

// putCosts are the rows of TestPutCost. Each is the growth of a counter per put, times a scale.
var putCosts = []struct {
	name   string
	metric string // of the frontend; empty for the CPU seconds of all processes
	scale  float64
}{
	{"CPU µs per put, all processes", "", 1e6},
	{"CPU µs per put, frontend", "process_cpu_seconds_total", 1e6},
	{"frontend collections per 1,000 puts", "go_gc_duration_seconds_count", 1000},
	{"frontend allocations per put", "go_memstats_mallocs_total", 1},
	{"frontend bytes allocated per put", "go_memstats_alloc_bytes_total", 1},
	{"ordinals per 1,000 puts", "prime_etcd_applied_ordinal", 1000},
}

// TestPutCost measures the puts of 100 clients in this version and in release 6, in PRIME_ETCD_PUT_COST interleaved
// pairs. Each run has a new cluster, because a larger store is collected less often.
func TestPutCost(t *testing.T) {
	pairs, _ := strconv.Atoi(os.Getenv("PRIME_ETCD_PUT_COST"))
	if pairs < 1 {
		t.Skip("a measurement: set PRIME_ETCD_PUT_COST=9 on a quiet machine")
	}
	programs := []string{testcluster.PrimeEtcd.Path(t), buildRelease(t, release6.source(t))}
	figures := make([][2][]float64, len(putCosts))
	for pair := range pairs {
		for turn := range programs {
			i := (pair + turn) % len(programs)
			c := testcluster.Start(t, testcluster.Options{Program: programs[i]})
			for row, cost := range measurePuts(t, c, 2*time.Second) {
				figures[row][i] = append(figures[row][i], cost)
			}
			c.Stop()
		}
	}
	table := "\n| | this version | release 6 | ratio (least to most) |\n|---|--:|--:|--:|\n"
	for row, f := range figures {
		var ratios []float64
		for pair := range pairs {
			ratios = append(ratios, f[0][pair]/f[1][pair])
		}
		table += fmt.Sprintf("| %s | %.1f | %.1f | %.2f (%.2f to %.2f) |\n", putCosts[row].name,
			median(f[0]), median(f[1]), median(ratios), slices.Min(ratios), slices.Max(ratios))
	}
	t.Log(table)
}

// measurePuts returns a figure for each of putCosts.
func measurePuts(t *testing.T, c *testcluster.Cluster, duration time.Duration) []float64 {
	var puts atomic.Int64
	load := rate("", func(ctx context.Context, kv clientv3.KV, key string) error {
		puts.Add(1)
		return putOne(ctx, kv, key)
	})
	kvs := connect(t, c.Endpoints()...)
	must(load.measure(testcluster.Within(t), kvs, duration/8)) // warm-up
	puts.Store(0)
	before := readCounters(t, c)
	must(load.measure(testcluster.Within(t), kvs, duration))
	costs := readCounters(t, c)
	for i, row := range putCosts {
		costs[i] = (costs[i] - before[i]) * row.scale / float64(puts.Load())
	}
	for _, kv := range kvs {
		_ = kv.Close() // otherwise it would try to reconnect during later runs
	}
	return costs
}

func readCounters(t *testing.T, c *testcluster.Cluster) []float64 {
	response := must(http.Get(c.Fronts[0].URL + "/metrics"))
	defer response.Body.Close()
	metrics, counters := string(must(io.ReadAll(response.Body))), make([]float64, len(putCosts))
	for i, row := range putCosts {
		if row.metric == "" {
			for _, p := range c.Processes() {
				counters[i] += must(p.Usage()).CPU.Seconds()
			}
			continue
		}
		found := regexp.MustCompile(`(?m)^` + row.metric + ` (.*)$`).FindStringSubmatch(metrics)
		if found == nil {
			t.Fatalf("the frontend has no metric %s", row.metric)
		}
		counters[i] = must(strconv.ParseFloat(found[1], 64))
	}
	return counters
}
