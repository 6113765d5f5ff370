package lint

import (
	"strings"
	"testing"
)

// TestErrandsAreShort: a page of the manual by errand can be read in the middle of the night.
func TestErrandsAreShort(t *testing.T) {
	t.Parallel()
	pages := files(t, ".md")
	for _, name := range names(`\]\(([a-z-]+\.md)\) \|`, string(pages["docs/README.md"])) {
		if size := len(pages["docs/"+name]); size == 0 || size > 10<<10 {
			t.Errorf("docs/%s has %d bytes, and may have 10 KiB: what is looked up has a page of its own", name, size)
		}
	}
}

// TestUnitInManual: who has no package writes the same service by hand, but for the program's place.
func TestUnitInManual(t *testing.T) {
	t.Parallel()
	unit := string(files(t, "prime@.service")["cmd/dist/files/prime@.service"])
	unit = strings.ReplaceAll(strings.TrimSpace(unit), "/usr/bin/prime", "/usr/local/bin/prime")
	page := strings.ReplaceAll(string(files(t, "docs/operate/install.md")["docs/operate/install.md"]), "\n    ", "\n")
	if !strings.Contains(unit, "[Service]") || !strings.Contains(page, "\n"+unit+"\n") {
		t.Error("the service in docs/operate/install.md is not cmd/dist/files/prime@.service, indented by four spaces")
	}
}

// TestTroublesInManual: what a replica can lack of its machine is in the manual, with what to do about it.
func TestTroublesInManual(t *testing.T) {
	t.Parallel()
	list := names(`(?m)^\t[A-Z]\w+ += "([a-z-]+)"`, string(files(t, "names.go")["internal/sys/health/names.go"]))
	page := string(files(t, ".md")["docs/operate/health-warnings.md"])
	for _, name := range list {
		if !strings.Contains(page, "\n| `"+name+"` |") {
			t.Errorf("docs/operate/health-warnings.md does not say what to do about the trouble %s", name)
		}
	}
	if len(list) < 8 {
		t.Errorf("only %d troubles found", len(list))
	}
}
