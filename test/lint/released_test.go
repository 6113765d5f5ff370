package lint

import (
	"os"
	"strings"
	"testing"
)

// TestReleasedLinks checks the pages and headings that the messages, alerts and units of the latest release cite.
func TestReleasedLinks(t *testing.T) {
	t.Parallel()
	links, err := os.ReadFile("testdata/released-links.txt")
	if err != nil || len(links) == 0 {
		t.Fatalf("the list of links is empty or unreadable: %v", err)
	}
	pages := files(t, ".md")
	for _, link := range strings.Fields(string(links)) {
		file, heading, anchored := strings.Cut(link, "#")
		page, exists := pages[file]
		if !exists || anchored && !headings(string(page))[heading] {
			t.Errorf("the latest release cites %s, which is missing", link)
		}
	}
}
