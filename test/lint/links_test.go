package lint

import (
	"path"
	"regexp"
	"strings"
	"testing"
)

// TestLinks: a link from one page to another leads to a file that is there, and to a heading that the page has.
func TestLinks(t *testing.T) {
	t.Parallel()
	pages := files(t, ".md")
	link := regexp.MustCompile(`\]\(([^)\s]+)\)`)
	found := 0
	for file, text := range pages {
		for _, m := range link.FindAllStringSubmatch(string(text), -1) {
			to, heading, part := strings.Cut(m[1], "#")
			if strings.Contains(to, ":") || !part {
				continue // an address, or a whole file, which TestCitations looks for
			}
			found++
			target := path.Join(path.Dir(file), to)
			if to == "" {
				target = file
			}
			if page, ok := pages[target]; !ok {
				t.Errorf("%s: there is no %s", file, target)
			} else if !headings(string(page))[heading] {
				t.Errorf("%s: %s has no heading #%s", file, target, heading)
			}
		}
	}
	if found < 50 {
		t.Errorf("only %d links found: this test sees nothing", found)
	}
}

// headings are those of a page as links name them.
func headings(page string) map[string]bool {
	named := map[string]bool{}
	dropped := regexp.MustCompile(`[^\p{L}\p{N}\s_-]`)
	for _, m := range regexp.MustCompile(`(?m)^#+ (.+)$`).FindAllStringSubmatch(page, -1) {
		title := dropped.ReplaceAllString(strings.ToLower(m[1]), "")
		named[strings.ReplaceAll(title, " ", "-")] = true
	}
	return named
}
