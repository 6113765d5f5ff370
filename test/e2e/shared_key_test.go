package e2e

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// Twenty processes submit the same update 100 times each, with the one key of a secure cluster.
func TestProcessesShareAKey(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	const processes, each = 20, 100
	c := newCluster(t, filepath.Join(t.TempDir(), "c"))
	c.start(1, 2, 3, 4)
	var all sync.WaitGroup
	results := make([]result, processes)
	for i := range results {
		all.Go(func() {
			results[i] = prime(t, strings.NewReader(strings.Repeat("add\n", each)), "submit", "--dir", c.dir,
				"--key", filepath.Join(c.dir, "client.key"), "--json", "--timeout", patience.String(), "-")
		})
	}
	all.Wait()
	type place struct{ Ordinal, Index uint64 }
	executions := map[place]bool{}
	for _, r := range results {
		if r.code != 0 {
			t.Fatalf("exit %d: %s", r.code, r.err)
		}
		for line := range strings.Lines(r.out) {
			var at place
			if err := json.Unmarshal([]byte(line), &at); err != nil {
				t.Fatal(err)
			}
			executions[at] = true
		}
	}
	if len(executions) != processes*each {
		t.Errorf("%d distinct executions, want %d", len(executions), processes*each)
	}
}
