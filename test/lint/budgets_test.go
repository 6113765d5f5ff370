package lint

import (
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

// wordBudgets has the most words that each user page may have, as wc -w counts them.
var wordBudgets = map[string]int{
	"README.md":                         675,
	"CHANGELOG.md":                      2000,
	"docs/README.md":                    175,
	"docs/SECURITY.md":                  125,
	"docs/concepts.md":                  1400,
	"docs/develop/administration.md":    350,
	"docs/develop/application-state.md": 1815,
	"docs/develop/data.md":              378,
	"docs/develop/go.md":                1400,
	"docs/develop/other-languages.md":   1280,
	"docs/develop/reads.md":             845,
	"docs/develop/receipts.md":          675,
	"docs/develop/testing.md":           800,
	"docs/etcd/operate.md":              1450,
	"docs/etcd/reference.md":            2525,
	"docs/etcd/start.md":                1200,
	"docs/operate/backup.md":            746,
	"docs/operate/capacity.md":          2050,
	"docs/operate/from-c.md":            1425,
	"docs/operate/install.md":           1675,
	"docs/operate/keys.md":              975,
	"docs/operate/monitoring.md":        2050,
	"docs/operate/overlay.md":           775,
	"docs/operate/reconfigure.md":       1350,
	"docs/operate/recover-cluster.md":   2175,
	"docs/operate/recover-replica.md":   1050,
	"docs/operate/rejuvenation.md":      1350,
	"docs/operate/troubleshooting.md":   1350,
	"docs/operate/upgrade.md":           2300,
	"docs/reference/cli.md":             3400,
	"docs/reference/configuration.md":   2275,
	"docs/reference/files.md":           1500,
	"docs/reference/metrics.md":         1000,
	"docs/reference/performance.md":     1300,
	"docs/security/audit.md":            725,
	"docs/security/threat-model.md":     3350,
	"docs/tutorial-upgrade.md":          950,
	"docs/tutorial.md":                  1000,
}

const (
	manualBudget = 55_000 // words, for the sum of wordBudgets
	maxRecords   = 40     // in docs/adr
)

// userPages returns the README, the changelog and the pages in docs that are not for contributors or auditors only.
func userPages(t *testing.T) map[string][]byte {
	t.Helper()
	pages := files(t, ".md")
	maps.DeleteFunc(pages, func(file string, _ []byte) bool {
		if !strings.HasPrefix(file, "docs/") {
			return file != "README.md" && file != "CHANGELOG.md"
		}
		return file == "docs/CONTRIBUTING.md" ||
			slices.Contains([]string{"docs/adr", "docs/internals", "docs/spec"}, path.Dir(file))
	})
	return pages
}

// TestWordBudgets keeps the manual short.
func TestWordBudgets(t *testing.T) {
	t.Parallel()
	pages, sum := userPages(t), 0
	for file, text := range pages {
		if words := len(strings.Fields(string(text))); words > wordBudgets[file] {
			t.Errorf("%s has %d words, and a budget of %d; keep only what a user can act on", file, words, wordBudgets[file])
		}
	}
	for file, budget := range wordBudgets {
		sum += budget
		if pages[file] == nil {
			t.Errorf("%s has a budget, but is not a user page", file)
		}
	}
	if sum > manualBudget {
		t.Errorf("the budgets add up to %d words, want at most %d", sum, manualBudget)
	}
}

// TestFewDecisionRecords checks that records are merged or edited, and do not accumulate.
func TestFewDecisionRecords(t *testing.T) {
	t.Parallel()
	pages, records := files(t, ".md"), 0
	for file := range pages {
		name, isRecord := strings.CutPrefix(file, "docs/adr/")
		if !isRecord || name == "README.md" {
			continue
		}
		records++
		if !strings.Contains(string(pages["docs/adr/README.md"]), "]("+name+")") {
			t.Errorf("docs/adr/README.md does not link to %s", name)
		}
	}
	if records == 0 || records > maxRecords {
		t.Errorf("there are %d decision records, want 1 to %d", records, maxRecords)
	}
}
