package sim

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestClaimsDocument checks that every test and golden script that docs/internals/claims.md names exists.
func TestClaimsDocument(t *testing.T) {
	t.Parallel()
	root := root(t)
	page, err := os.ReadFile(filepath.Join(root, "docs/internals/claims.md"))
	if err != nil {
		t.Fatal(err)
	}
	tests := allTests(t, root)
	scripts := map[string]bool{}
	files, err := filepath.Glob(filepath.Join(root, "internal", "core", "testdata", "*.txt"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		scripts[filepath.Base(file)] = true
	}
	name := regexp.MustCompile("`([^`]+)`")
	for line := range strings.Lines(string(page)) {
		for _, m := range name.FindAllStringSubmatch(line, -1) {
			switch word := m[1]; {
			case strings.HasPrefix(word, "Test") || strings.HasPrefix(word, "Fuzz"):
				if !tests[word] {
					t.Errorf("there is no test %s", word)
				}
			case strings.HasSuffix(word, ".txt") && word != ".txt":
				if !scripts[word] {
					t.Errorf("there is no golden script %s", word)
				}
			}
		}
	}
}

// allTests is the names of all tests and fuzz targets of the module.
func allTests(t *testing.T, root string) map[string]bool {
	t.Helper()
	found := map[string]bool{}
	declared := regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w+)\(`)
	err := filepath.WalkDir(root, func(path string, _ os.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		for _, m := range declared.FindAllStringSubmatch(string(text), -1) {
			found[m[1]] = true
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}
