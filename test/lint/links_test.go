package lint

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	fencedBlock = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	codeSpan    = regexp.MustCompile("`[^`\n]*`")
)

// TestLinks checks that every relative link and picture in a page leads to a file, and to a heading if it names one.
func TestLinks(t *testing.T) {
	t.Parallel()
	pages := files(t, ".md")
	link := regexp.MustCompile(`(?m)(?:\]\(\s*|^\[[^\]^]+\]: +|\b(?:src|href)=")([^)\s"]+)`)
	found, anchors := 0, 0
	for file, text := range pages {
		prose := codeSpan.ReplaceAll(fencedBlock.ReplaceAll(text, nil), nil)
		for _, m := range link.FindAllSubmatch(prose, -1) {
			to, heading, anchored := strings.Cut(string(m[1]), "#")
			if strings.Contains(to, ":") {
				continue // a URL
			}
			found++
			target := path.Join(path.Dir(file), to)
			if to == "" {
				target = file
			}
			if _, err := os.Stat(filepath.Join("..", "..", target)); err != nil || !filepath.IsLocal(target) {
				t.Errorf("%s: links to %s, which is not in the project", file, target)
			} else if anchored {
				anchors++
				if !headings(string(pages[target]))[heading] {
					t.Errorf("%s: %s has no heading #%s", file, target, heading)
				}
			}
		}
	}
	if found < 200 || anchors < 10 {
		t.Errorf("only %d links found, %d of them to headings: this test sees nothing", found, anchors)
	}
}

// TestLinksInMessages checks the pages and headings that error messages, help texts, alerts and service files name.
func TestLinksInMessages(t *testing.T) {
	t.Parallel()
	pages := files(t, ".md")
	cited := regexp.MustCompile(`\b(docs/[\w./-]+\.md)(?:#([\w-]+))?`)
	titled := regexp.MustCompile(`"([A-Z][\w ]+)\\?" in (docs/[\w./-]+\.md)`)
	found, anchors := 0, 0
	for file, text := range files(t, ".go", ".yml", ".yaml", ".json", ".html", ".service", ".toml", ".py", ".sh") {
		if frozenCore.MatchString(file) {
			continue // their comments cite the pages of their release
		}
		for _, m := range titled.FindAllStringSubmatch(string(text), -1) {
			if !strings.Contains(string(pages[m[2]]), "# "+m[1]+"\n") {
				t.Errorf("%s: %s has no section %q", file, m[2], m[1])
			}
		}
		for _, m := range cited.FindAllStringSubmatch(string(text), -1) {
			found++
			if page, ok := pages[m[1]]; !ok {
				t.Errorf("%s: there is no %s", file, m[1])
			} else if m[2] != "" {
				anchors++
				if !headings(string(page))[m[2]] {
					t.Errorf("%s: %s has no heading #%s", file, m[1], m[2])
				}
			}
		}
	}
	if found < 50 || anchors < 10 {
		t.Errorf("only %d citations found, %d of them of headings: this test sees nothing", found, anchors)
	}
}

// headings returns the anchors of a page's headings.
func headings(page string) map[string]bool {
	named := map[string]bool{}
	dropped := regexp.MustCompile(`[^\p{L}\p{N}\s_-]`)
	page = fencedBlock.ReplaceAllString(page, "")
	for _, m := range regexp.MustCompile(`(?m)^#+ (.+)$`).FindAllStringSubmatch(page, -1) {
		title := dropped.ReplaceAllString(strings.ToLower(m[1]), "")
		named[strings.ReplaceAll(title, " ", "-")] = true
	}
	return named
}
