package e2e

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/sys/ports"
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
	run := func(args ...string) error {
		if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}
	dir := filepath.Join(b.TempDir(), "c")
	defer os.RemoveAll(dir)
	base, err := ports.Reserve(8)
	check(cmp.Or(err, run("init", "--dir", dir, "--base-port", fmt.Sprint(base))))
	var all []*proctest.Process
	for i := 1; i <= 4; i++ {
		file := filepath.Join(dir, fmt.Sprint("r", i), config.NodeFile)
		text, err := os.ReadFile(file)
		store := strings.NewReplacer("#kind = ", "kind = \"store\"\n#", "#store_bytes = ", "store_bytes = \"100MiB\"\n#")
		check(cmp.Or(err, os.WriteFile(file, []byte(store.Replace(string(text))), 0o644)))
		p := proctest.Start(b, exec.Command(program, "run", "--dir", filepath.Dir(file), "--admin", "off"))
		defer p.Kill()
		all = append(all, p)
	}
	proctest.WaitReady(all...)
	cfg, err := client.Load(filepath.Join(dir, config.ClusterFile), filepath.Join(dir, config.ClientKeyFile))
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
		go func() {
			done <- run("change", "--dir", dir, "--operator-key", filepath.Join(dir, "operator.key"), "--yes",
				fmt.Sprint("limits.sessions=", 20000+change))
		}()
		var longest time.Duration
		for len(done) == 0 {
			longest = max(longest, submit())
		}
		check(<-done)
		pauses = append(pauses, longest)
	}
	return pauses
}
