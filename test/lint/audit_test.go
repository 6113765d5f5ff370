package lint

import (
	"go/build"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const auditGuide = "docs/security/audit.md"

// linked returns the project's packages that prime or prime-etcd links on Linux.
func linked(t *testing.T, sources []source, tags ...string) map[string]bool {
	t.Helper()
	context := build.Default
	context.GOOS, context.GOARCH, context.BuildTags = "linux", "amd64", tags
	found := map[string]bool{}
	for next := []string{"cmd/prime", "cmd/prime-etcd"}; len(next) > 0; next = next[1:] {
		dir := path.Clean(next[0])
		if found[dir] {
			continue
		}
		for _, s := range sources {
			if s.dir != dir || s.test() {
				continue
			}
			built, err := context.MatchFile(filepath.Join("..", "..", dir), path.Base(s.path))
			if err != nil {
				t.Fatal(err)
			}
			if built {
				imports, _ := s.imports()
				next = append(next, imports...)
				found[dir] = true
			}
		}
	}
	if !found["internal/core"] || !found["cmd/prime-etcd/internal/store"] {
		t.Fatalf("the imports were not followed: %v", found)
	}
	return found
}

// auditTable is the table of classes in the audit guide, by package or by a pattern that ends in /...
type auditTable map[string]string

func readAuditTable(t *testing.T) auditTable {
	t.Helper()
	table := auditTable{}
	rows := regexp.MustCompile(`(?m)^\| ([a-z ]+) \|[^|]+\| (.+) \|$`)
	patterns := regexp.MustCompile("`([^`{]*)(?:{([^}]*)})?([^`]*)`")
	for _, row := range rows.FindAllStringSubmatch(string(files(t, auditGuide)[auditGuide]), -1) {
		for _, p := range patterns.FindAllStringSubmatch(row[2], -1) {
			for choice := range strings.SplitSeq(p[2], ",") {
				pattern := p[1] + choice + p[3]
				if other, twice := table[pattern]; twice {
					t.Errorf("%s lists %s under %s and %s", auditGuide, pattern, other, row[1])
				}
				table[pattern] = row[1]
			}
		}
	}
	return table
}

// find returns the most specific pattern that matches a package, or "".
func (a auditTable) find(dir string) string {
	if a[dir] != "" {
		return dir
	}
	for ; dir != "."; dir = path.Dir(dir) {
		if a[dir+"/..."] != "" {
			return dir + "/..."
		}
	}
	return ""
}

// TestAuditGuide: every linked package has a class, and every listed package is linked.
func TestAuditGuide(t *testing.T) {
	t.Parallel()
	table, sources := readAuditTable(t), tree(t)
	packages := linked(t, sources, "prime_minimal")
	maps.Copy(packages, linked(t, sources))
	unused := maps.Clone(table)
	for _, dir := range slices.Sorted(maps.Keys(packages)) {
		pattern := table.find(dir)
		if pattern == "" {
			t.Errorf("%s is linked into prime or prime-etcd, but has no class: add it to the table in %s", dir, auditGuide)
		}
		delete(unused, pattern)
	}
	for pattern := range unused {
		t.Errorf("%s lists %s, which neither prime nor prime-etcd links", auditGuide, pattern)
	}
}

// TestMinimalBuildLinks: the minimal build leaves out exactly the frozen cores and the test tools.
func TestMinimalBuildLinks(t *testing.T) {
	t.Parallel()
	// These stay out even if the audit guide gives them another class.
	forbidden := regexp.MustCompile(`(^|/)(attack|bench|chart|emulate|fault|hostile|inject|lab|release\d+|sim)(/|$)`)
	table, sources := readAuditTable(t), tree(t)
	minimal := linked(t, sources, "prime_minimal")
	for dir := range linked(t, sources) {
		class := table[table.find(dir)]
		want := class != "frozen cores" && class != "test tools" && !forbidden.MatchString(dir)
		if _, got := minimal[dir]; got != want {
			t.Errorf("%s (class %q): linked into the minimal build: %v, want %v", dir, class, got, want)
		}
	}
}
