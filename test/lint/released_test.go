package lint

import (
	"bytes"
	"os"
	"regexp"
	"strings"
	"testing"
)

// moved reports whether a page only points to its successor.
func moved(page []byte) bool { return bytes.HasPrefix(page, []byte("# Moved\n")) }

func readList(t *testing.T, file string) []string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil || len(text) == 0 {
		t.Fatalf("%s is empty or unreadable: %v", file, err)
	}
	return strings.Fields(string(text))
}

// TestReleasedLinks checks the pages and headings that the messages, alerts and units of all releases cite.
func TestReleasedLinks(t *testing.T) {
	t.Parallel()
	pages := files(t, ".md")
	for _, link := range readList(t, "testdata/released-links.txt") {
		file, heading, anchored := strings.Cut(link, "#")
		page, exists := pages[file]
		if !exists || anchored && !headings(string(page))[heading] {
			t.Errorf("a release cites %s, which is missing; keep it, with a link to the new place", link)
		}
	}
}

// TestReleasedMakeTargets checks that the targets which `make help` has shown in a release still have a prerequisite
// or a recipe. The other targets may change.
func TestReleasedMakeTargets(t *testing.T) {
	t.Parallel()
	text := makefiles(t)
	for _, target := range readList(t, "testdata/released-targets.txt") {
		if !regexp.MustCompile(`\n` + target + `:( [a-z].* ## | ## .*\n\t)`).MatchString(text) {
			t.Errorf("a release has `make %s`, which is missing; keep it as an alias", target)
		}
	}
}
