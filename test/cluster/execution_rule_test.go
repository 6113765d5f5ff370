package cluster

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/transport/memory"
	"github.com/primebft/prime/internal/sim/vtime"
)

// runOverMemory starts a cluster with WithTransport, submits payloads at r2, and closes the cluster. It returns the
// last ordinal and the digest of the stream there.
func runOverMemory(t *testing.T, p *plan, payloads ...[]byte) (last uint64, digest [32]byte) {
	t.Helper()
	network := memory.NewNetwork(4)
	all := testcluster.Start(p.Cluster, func(cfg prime.Config) (*prime.Replica, error) {
		return prime.Open(cfg, echo, prime.WithTransport(network.Endpoint(cfg.Node.ID)), prime.WithoutClients())
	})
	for _, r := range all {
		defer r.Close()
	}
	for _, payload := range payloads {
		result, err := all[1].Submit(within(t), payload)
		if err != nil {
			t.Fatal(err)
		}
		last = result.Ordinal
	}
	digest, _ = all[1].DigestAt(last)
	return last, digest
}

// TestStreamDoesNotDependOnTransport: a durable replica delivers the same records again at its next start, whatever
// transport it has then.
func TestStreamDoesNotDependOnTransport(t *testing.T) {
	skipIfShort(t)
	vtime.Test(t, testStreamDoesNotDependOnTransport)
}

func testStreamDoesNotDependOnTransport(t *testing.T) {
	for _, rules := range []int{5, config.NewestRules} {
		p := newPlan(t, 1, 0, func(c *config.Cluster, _ *config.Node) { c.Rules, c.NoReplicaUpdates = rules, false })
		certificateShaped := append([]byte("prime-change-decision-v1"), make([]byte, 46)...)
		last, before := runOverMemory(t, p, []byte("first"), certificateShaped)
		again := p.open(t, 2, echo)
		records, err := again.Records(within(t), last)
		if err != nil {
			t.Fatalf("rules %d: %v: %v", rules, err, again.Err())
		}
		if after, _ := again.DigestAt(last); after != before || !records[0].Update() {
			t.Errorf("rules %d: ordinal %d had an acknowledged update, and after the restart it has %+v", rules, last,
				records[0])
		}
	}
}

// TestExecutionRuleIsRecordedOnce: only the first start on a log without a recorded rule takes the rule from its
// options, and a record that cannot be read stops the start.
func TestExecutionRuleIsRecordedOnce(t *testing.T) {
	vtime.Test(t, testExecutionRuleIsRecordedOnce)
}

func testExecutionRuleIsRecordedOnce(t *testing.T) {
	skipIfShort(t)
	p := newPlan(t, 1, 0, func(c *config.Cluster, _ *config.Node) { c.Rules, c.NoReplicaUpdates = 5, false })
	runOverMemory(t, p, []byte("first"))
	file := filepath.Join(p.Load(2).Dir, "journal.rule")
	// start opens and closes r2, and returns the first record that follows the standard rule.
	start := func(ownTransport bool) (uint64, error) {
		t.Helper()
		option := prime.WithListeners(listen(t), nil)
		if ownTransport {
			option = prime.WithTransport(memory.NewNetwork(4).Endpoint(2))
		}
		r, err := prime.Open(p.Load(2), echo, option, prime.WithoutClients())
		if err != nil {
			return 0, err
		}
		var recorded struct {
			From uint64 `json:"from_record"`
		}
		text, err := os.ReadFile(file)
		err = errors.Join(err, json.Unmarshal(text, &recorded), r.CloseNow())
		return recorded.From, err
	}
	if from, err := start(true); err != nil || from != 2 {
		t.Fatalf("a log of this release follows the standard rule from record %d, want 2: %v", from, err)
	}
	for _, ownTransport := range []bool{false, true} {
		if err := os.Remove(file); err != nil { // now the log looks like one of release 3
			t.Fatal(err)
		}
		first, err := start(ownTransport)
		if err != nil || (first > 2) != ownTransport {
			t.Fatalf("own transport %t: the standard rule applies from record %d: %v", ownTransport, first, err)
		}
		if second, err := start(!ownTransport); err != nil || second != first {
			t.Errorf("a start with other options moves the boundary from record %d to %d: %v", first, second, err)
		}
	}
	for _, text := range []string{"", "{}", `{"execution_rule":"later","from_record":9}`} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := start(false); !errors.Is(err, prime.ErrStorage) || !strings.Contains(err.Error(), file) {
			t.Errorf("start with the rule file %q: %v", text, err)
		}
	}
}
