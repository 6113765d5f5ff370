package lint

import (
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

// wordBudgets has the most words that each user page may have, as wc -w counts them.
var wordBudgets = map[string]int{}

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
