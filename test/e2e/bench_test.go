package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/bench"
)

// TestBenchOfDistributedCluster loads a cluster from one replica's directory, and from a copy of cluster.toml.
func TestBenchOfDistributedCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, flags := range [][]string{nil, {"--auth", "replica", "--clients", "any"}} {
		c, outside := newCluster(t, filepath.Join(t.TempDir(), "c"), flags...), t.TempDir()
		if err := os.Link(filepath.Join(c.dir, config.ClusterFile), filepath.Join(outside, config.ClusterFile)); err != nil {
			t.Fatal(err)
		}
		args := []string{"bench", "--duration", "200ms", "--outstanding", "1", "--json"}
		refuse(t, 1, append(args, "--dir", outside), "too few answer")
		c.start(1, 2, 3, 4)
		if flags == nil {
			refuse(t, 2, append(args, "--dir", outside), "only listed clients", "--key")
			args = append(args, "--key", filepath.Join(c.dir, config.ClientKeyFile))
		}
		delivered := uint64(0)
		for dir, elsewhere := range map[string]int{c.folder(2): 3, outside: 4} {
			var r bench.Report
			run := prime(t, nil, append(args, "--dir", dir)...)
			if err := json.Unmarshal([]byte(run.out), &r); err != nil || run.code != 0 {
				t.Fatalf("%v: %+v", err, run)
			}
			if r.Elsewhere != elsewhere || r.Failed+r.Lost > 0 || (r.Delivered[2] > 0) != (elsewhere == 3) {
				t.Errorf("%s: %+v", dir, r)
			}
			delivered = c.agree(delivered+1, 1, 2, 3, 4).Delivered
		}
		c.kill(1, 2, 3, 4)
	}
}
