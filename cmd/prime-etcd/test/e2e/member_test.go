package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
)

// TestImportOfCrashedMember kills etcd while an acknowledged write is only in its write-ahead log.
func TestImportOfCrashedMember(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Setenv("ETCD_BACKEND_BATCH_INTERVAL", "1h")
	old := testcluster.StartEtcd(t, 1, "")
	check(t, os.Unsetenv("ETCD_BACKEND_BATCH_INTERVAL")) // prime-etcd refuses it
	member, client := old.Processes[0], testcluster.Client(t, old.Endpoints...)
	data := filepath.Join(member.Folder, "data")
	must(client.Put(testcluster.Within(t), "key", "acknowledged"))
	old.Stop()

	wantKeys := func(keys int, args ...string) {
		t.Helper()
		c := testcluster.Start(t, testcluster.Options{Unserved: true})
		defer c.Stop()
		out := testcluster.PrimeEtcd.Must(t, append([]string{"import", "--json", "--dir", c.Fronts[0].Dir}, args...)...)
		var result struct {
			Keys    int
			Repairs []string
		}
		if err := json.Unmarshal([]byte(out), &result); err != nil || result.Keys != keys ||
			len(result.Repairs) != keys {
			t.Errorf("import %s: got %s (%v), want %d keys and repairs", args, out, err, keys)
		}
	}
	wantKeys(1, data)
	wantKeys(0, data, "--ignore-wal")
}
