package e2e

import (
	"strings"
	"sync"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
)

// Twenty processes submit the same update 100 times each, with the one key of a secure cluster.
func TestProcessesShareAKey(t *testing.T) {
	const processes, each = 20, 100
	c := newCluster(t)
	c.Start(1, 2, 3, 4)
	var all sync.WaitGroup
	results := make([]proctest.Result, processes)
	for i := range results {
		all.Go(func() {
			results[i] = prime(t, strings.NewReader(strings.Repeat("add\n", each)), "submit", "--dir", c.Dir,
				"--key", c.ClientKey(), "--json", "--timeout", patience.String(), "-")
		})
	}
	all.Wait()
	type place struct{ Ordinal, Index uint64 }
	executions := map[place]bool{}
	for _, r := range results {
		for line := range strings.Lines(r.Must()) {
			executions[proctest.Decode[place](t, line)] = true
		}
	}
	if len(executions) != processes*each {
		t.Errorf("%d distinct executions, want %d", len(executions), processes*each)
	}
}
