package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/transport/transporttest"
)

// TestDashboard: every panel asks for metrics that a replica has, in a language that Prometheus knows.
func TestDashboard(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	text, err := os.ReadFile(filepath.Join(monitoring, "dashboard.json"))
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(text, &dashboard); err != nil {
		t.Fatal(err)
	}
	handler, has := Handler(start(t)[0]), ""
	transporttest.Eventually(t, "the first limit of a leader", func() bool {
		has = get(t, handler, "/metrics", http.StatusOK)
		return strings.Contains(has, "\nprime_leader_turnaround_limit_seconds ")
	})
	named := regexp.MustCompile(`\b(prime|process|go)_\w+`)
	variables := strings.NewReplacer("$__rate_interval", "1m", "$instance", ".*", "$frontend", ".*")
	var rules []map[string]string
	for _, p := range dashboard.Panels {
		for _, target := range p.Targets {
			for _, name := range named.FindAllString(target.Expr, -1) {
				if !strings.Contains(has, "\n"+name+"{") && !strings.Contains(has, "\n"+name+" ") &&
					name != clockLeadName && name != troubleName && name != bottleneckName &&
					!strings.HasPrefix(name, frontendPrefix) {
					t.Errorf("panel %q asks for %s, which no replica has", p.Title, name)
				}
			}
			rules = append(rules, map[string]string{
				"record": fmt.Sprintf("panel:%d", len(rules)), "expr": variables.Replace(target.Expr),
			})
		}
	}
	if len(rules) < 15 {
		t.Fatalf("only %d queries are found", len(rules))
	}
	file, err := json.Marshal(map[string]any{"groups": []any{map[string]any{"name": "panels", "rules": rules}}})
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "rules.yml")
	if err := os.WriteFile(path, file, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(promtool(t), "check", "rules", path).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// Metrics that a cluster has only after a while, or when something is wrong.
const (
	clockLeadName  = "prime_peer_clock_lead_seconds"
	bottleneckName = "prime_admission_bottleneck"
	troubleName    = "prime_trouble"
)

// frontendPrefix begins the metrics of etcd frontends. TestComposeEtcd in cmd/dist checks that a frontend has them.
const frontendPrefix = "prime_etcd_"
