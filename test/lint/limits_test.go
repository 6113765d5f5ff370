package lint

import (
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// notLimits are settings in the groups of limits that nobody can fill.
var notLimits = []string{"limits.recon"}

// limitGroups are the settings that limit something, or groups of them.
var limitGroups = []string{"limits.", "queues.", "network.budget_bytes", "network.handshake", "network.client_", "crypto.cache",
	"storage.max_bytes"}

// TestLimitsDocument: every setting and constant in the table of docs/internals/limits.md exists, and every
// setting that is a limit is in it.
func TestLimitsDocument(t *testing.T) {
	t.Parallel()
	pages := files(t, "docs/internals/limits.md", "docs/reference/configuration.md")
	settings := names(`(?m)^\| `+"`([a-z_]+\\.[a-z_]+)`", string(pages["docs/reference/configuration.md"]))
	constants := declaredConstants(t)
	quoted := regexp.MustCompile("`([^`]+)`")
	seen := map[string]bool{}
	rows := 0
	for _, row := range limitRows(t, string(pages["docs/internals/limits.md"])) {
		rows++
		if row[1] == "" || row[2] == "" || row[3] == "" {
			t.Errorf("%s: somebody makes it grow, to a limit, and something happens there", row[0])
		}
		for _, name := range quoted.FindAllStringSubmatch(row[2], -1) {
			seen[name[1]] = true
			if !slices.Contains(settings, name[1]) && !constants[name[1]] {
				t.Errorf("%s: %s is neither a setting nor a constant", row[0], name[1])
			}
		}
	}
	if rows < 50 {
		t.Errorf("only %d limits are found: is this the table?", rows)
	}
	for _, s := range settings {
		limits := slices.ContainsFunc(limitGroups, func(group string) bool { return strings.HasPrefix(s, group) })
		if limits && !seen[s] && !slices.Contains(notLimits, s) {
			t.Errorf("%s limits something, and is not in the table", s)
		}
	}
}

// names are the first groups of all matches.
func names(pattern, text string) (list []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		list = append(list, m[1])
	}
	return list
}

// limitRows are the cells of the table of limits.
func limitRows(t *testing.T, page string) (rows [][]string) {
	t.Helper()
	page, _, _ = strings.Cut(page, "\n## Costs of requests\n")
	for _, line := range strings.Split(page, "\n") {
		if !strings.HasPrefix(line, "| ") || strings.HasPrefix(line, "| what ") {
			continue
		}
		cells := strings.Split(strings.Trim(line, "| "), "|")
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		if len(cells) != 4 {
			t.Errorf("%s: %d cells", line, len(cells))
			continue
		}
		rows = append(rows, cells)
	}
	return rows
}

// declaredConstants are the constants of the project, as package.Name.
func declaredConstants(t *testing.T) map[string]bool {
	t.Helper()
	constants := map[string]bool{}
	for _, s := range tree(t) {
		for _, d := range s.file.Decls {
			if d, ok := d.(*ast.GenDecl); ok && d.Tok == token.CONST {
				for _, spec := range d.Specs {
					for _, name := range spec.(*ast.ValueSpec).Names {
						constants[s.file.Name.Name+"."+name.Name] = true
					}
				}
			}
		}
	}
	return constants
}
