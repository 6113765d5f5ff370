package lint

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// versionedPages are the user pages that may name versions: those about versions, generated ones, and measurements.
var versionedPages = []string{
	"CHANGELOG.md", "docs/operate/upgrade.md",
	"docs/reference/cli.md", "docs/reference/configuration.md", "docs/reference/performance.md",
}

var versionMention = regexp.MustCompile(`(?i)(?:^|[\s(])(?:1\.\d+|2\.0)\.0\b|\breleases?\s+\d|` +
	"\\brules`?(?:\\s*=\\s*|\\s+(?:up to )?)\\d|" + `\b(?:protocol|store)\s+versions?\s+\d`)

// versionLines returns the lines that name a release, a protocol version or a store version, except in a measurement.
func versionLines(page string) []string {
	lines := strings.Split(page, "\n")
	var found []string
	for _, match := range versionMention.FindAllStringIndex(page, -1) {
		line := lines[strings.Count(page[:match[1]], "\n")]
		if !strings.Contains(strings.ToLower(line), "measured") {
			found = append(found, line)
		}
	}
	return found
}

// TestUserPagesNameNoVersions keeps the history of releases out of the pages that a new user reads.
func TestUserPagesNameNoVersions(t *testing.T) {
	t.Parallel()
	for file, text := range userPages(t) {
		if slices.Contains(versionedPages, file) {
			continue
		}
		for _, line := range versionLines(string(text)) {
			t.Errorf("%s names a version; move the passage to docs/operate/upgrade.md:\n%s", file, line)
		}
	}
}

func TestVersionLines(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]int{
		"Clients of 1.5.0 or\n2.0.0":               2,
		"since release\n3":                         1,
		"`rules = 7`, rules=8 or `rules` up to 5":  3,
		"store version 0, protocol versions 1 on":  2,
		"Measured on 1.5.0:\nBefore 1.6.0, it was": 1,
		"Go 1.26.6, TLS 1.3, 10.1.2.0 and rules=N": 0,
	} {
		if got := versionLines(text); len(got) != want {
			t.Errorf("%q: found %q, want %d mentions", text, got, want)
		}
	}
}
