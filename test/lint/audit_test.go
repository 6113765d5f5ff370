package lint

import (
	"bytes"
	"go/build"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const auditGuide = "docs/security/audit.md"

// linked returns the project's packages that prime or prime-etcd links on Linux, with their lines.
func linked(t *testing.T, sources []source, tags ...string) map[string]int {
	t.Helper()
	context := build.Default
	context.GOOS, context.GOARCH, context.BuildTags = "linux", "amd64", tags
	lines := map[string]int{}
	for next := []string{"cmd/prime", "cmd/prime-etcd"}; len(next) > 0; next = next[1:] {
		dir := path.Clean(next[0])
		if _, seen := lines[dir]; seen {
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
				lines[dir] += bytes.Count(s.text, []byte("\n"))
			}
		}
	}
	if lines["internal/core"] == 0 || lines["cmd/prime-etcd/internal/store"] == 0 {
		t.Fatalf("the imports were not followed: %v", lines)
	}
	return lines
}

// auditTable is the table of classes in the audit guide.
type auditTable struct {
	classes map[string]string // by package, or by pattern that ends in /...
	lines   map[string]int    // by class
}

func readAuditTable(t *testing.T) auditTable {
	t.Helper()
	table := auditTable{map[string]string{}, map[string]int{}}
	rows := regexp.MustCompile(`(?m)^\| ([a-z ]+) \|[^|]+\| (.+) \| ([\d,]+) \|$`)
	patterns := regexp.MustCompile("`([^`{]*)(?:{([^}]*)})?([^`]*)`")
	for _, row := range rows.FindAllStringSubmatch(string(files(t, auditGuide)[auditGuide]), -1) {
		table.lines[row[1]], _ = strconv.Atoi(strings.ReplaceAll(row[3], ",", "")) // the pattern allows only digits
		for _, p := range patterns.FindAllStringSubmatch(row[2], -1) {
			for choice := range strings.SplitSeq(p[2], ",") {
				pattern := p[1] + choice + p[3]
				if other, twice := table.classes[pattern]; twice {
					t.Errorf("%s lists %s under %s and %s", auditGuide, pattern, other, row[1])
				}
				table.classes[pattern] = row[1]
			}
		}
	}
	return table
}

// find returns the most specific pattern that matches a package, or "".
func (a auditTable) find(dir string) string {
	if a.classes[dir] != "" {
		return dir
	}
	for ; dir != "."; dir = path.Dir(dir) {
		if a.classes[dir+"/..."] != "" {
			return dir + "/..."
		}
	}
	return ""
}

// TestAuditGuide: every linked package has a class, every listed package is linked, and the sizes are within a fifth.
func TestAuditGuide(t *testing.T) {
	t.Parallel()
	table, sources := readAuditTable(t), tree(t)
	packages := linked(t, sources, "prime_minimal")
	maps.Copy(packages, linked(t, sources))
	unused, lines := maps.Clone(table.classes), map[string]int{}
	for _, dir := range slices.Sorted(maps.Keys(packages)) {
		pattern := table.find(dir)
		if pattern == "" {
			t.Errorf("%s is linked into prime or prime-etcd, but has no class: add it to the table in %s", dir, auditGuide)
		}
		delete(unused, pattern)
		lines[table.classes[pattern]] += packages[dir]
	}
	for pattern := range unused {
		t.Errorf("%s lists %s, which neither prime nor prime-etcd links", auditGuide, pattern)
	}
	for class, stated := range table.lines {
		t.Logf("%s: %d lines", class, lines[class])
		if max(stated-lines[class], lines[class]-stated) > lines[class]/5 {
			t.Errorf("%s says that class %q has %d lines, but it has %d", auditGuide, class, stated, lines[class])
		}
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
		class := table.classes[table.find(dir)]
		want := class != "frozen cores" && class != "test tools" && !forbidden.MatchString(dir)
		if _, got := minimal[dir]; got != want {
			t.Errorf("%s (class %q): linked into the minimal build: %v, want %v", dir, class, got, want)
		}
	}
}
