package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
)

// BenchmarkChangePause measures the longest delay of an update during prime change, with 100 MiB of state. It
// alternates between two programs, and reports the medians and their ratio:
//
//	PRIME=$PWD/bin/prime PRIME_BASELINE=/path/to/prime go test ./test/e2e -run '^$' -bench ChangePause -benchtime 5x
func BenchmarkChangePause(b *testing.B) {
	programs := []string{os.Getenv("PRIME"), os.Getenv("PRIME_BASELINE")}
	if slices.Contains(programs, "") {
		b.Skip("set PRIME and PRIME_BASELINE to two prime programs")
	}
	var pauses [2][]time.Duration
	for b.Loop() {
		for i, program := range programs {
			pauses[i] = append(pauses[i], changePauses(b, program)...)
		}
	}
	var medians [2]float64
	for i, all := range pauses {
		slices.Sort(all)
		b.Log(programs[i], all)
		medians[i] = all[len(all)/2].Seconds()
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(1000*medians[0], "pause-ms")
	b.ReportMetric(1000*medians[1], "baseline-ms")
	b.ReportMetric(medians[0]/medians[1], "ratio")
}

// changePauses starts a cluster, and returns the longest delay during each of two changes.
func changePauses(b *testing.B, program string) (pauses []time.Duration) {
	check := func(err error) {
		if b.Helper(); err != nil {
			b.Fatal(err)
		}
	}
	c := proctest.NewCluster(b, program)
	defer os.RemoveAll(c.Dir)
	c.Init()
	c.Set("kind", `"store"`)
	c.Set("store_bytes", `"100MiB"`)
	c.Start(c.IDs...)
	defer c.Kill(c.IDs...)
	cfg, err := client.Load(filepath.Join(c.Dir, config.ClusterFile), c.ClientKey())
	check(err)
	cfg.ClusterFile = ""
	conn, err := client.Dial(b.Context(), cfg)
	check(err)
	defer conn.Close()
	pace := time.NewTicker(10 * time.Millisecond)
	defer pace.Stop()
	submit := func() time.Duration {
		<-pace.C
		begun := time.Now()
		_, err := conn.Submit(b.Context(), []byte("update"))
		check(err)
		return time.Since(begun)
	}
	for change := range 2 {
		for begun := time.Now(); time.Since(begun) < 6*time.Second; { // so that no checkpoint is recent
			submit()
		}
		done := make(chan error, 1)
		go func() { done <- c.Change(c.Dir, fmt.Sprint("limits.sessions=", 20000+change)).Check() }()
		var longest time.Duration
		for len(done) == 0 {
			longest = max(longest, submit())
		}
		check(<-done)
		pauses = append(pauses, longest)
	}
	return pauses
}
