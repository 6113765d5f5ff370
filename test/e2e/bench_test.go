package e2e

import (
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/bench"
	"github.com/primebft/prime/internal/lab/proctest"
)

// TestBenchOfDistributedCluster loads a cluster from one replica's directory, and from a copy of cluster.toml.
func TestBenchOfDistributedCluster(t *testing.T) {
	for _, flags := range [][]string{nil, {"--auth", "replica", "--clients", "any"}} {
		c, outside := newCluster(t, flags...), t.TempDir()
		copyInto(t, outside, c.Dir, config.ClusterFile)
		args := []string{"bench", "--duration", "200ms", "--outstanding", "1", "--json"}
		refuse(t, 1, append(args, "--dir", outside), "too few answer")
		c.Start(1, 2, 3, 4)
		if flags == nil {
			refuse(t, 2, append(args, "--dir", outside), "only listed clients", "--key")
			args = append(args, "--key", c.ClientKey())
		}
		delivered := uint64(0)
		for dir, elsewhere := range map[string]int{c.DirOf(2): 3, outside: 4} {
			r := proctest.Decode[bench.Report](t, c.Run(append(args, "--dir", dir)...).Must())
			if r.Elsewhere != elsewhere || r.Failed+r.Lost > 0 || (r.Delivered[2] > 0) != (elsewhere == 3) {
				t.Errorf("%s: %+v", dir, r)
			}
			delivered = c.agree(delivered+1, 1, 2, 3, 4).Delivered
		}
		c.Kill(1, 2, 3, 4)
	}
}
