package lint

import (
	"strings"
	"testing"
)

// TestIndexIsComplete checks that the index links to every page.
func TestIndexIsComplete(t *testing.T) {
	t.Parallel()
	pages := files(t, ".md")
	index := string(pages["docs/README.md"])
	if index == "" {
		t.Fatal("docs/README.md was not found")
	}
	for file := range pages {
		name, inManual := strings.CutPrefix(file, "docs/")
		if !inManual || name == "README.md" || strings.HasPrefix(name, "adr/") {
			continue
		}
		if !strings.Contains(index, "]("+name+")") {
			t.Errorf("docs/README.md does not link to %s", file)
		}
	}
}

// TestUnitInManual checks that the install page describes the packaged systemd unit: the directives that it quotes are
// in the unit, and its sed command changes the binary that the unit starts.
func TestUnitInManual(t *testing.T) {
	t.Parallel()
	const path = "cmd/dist/files/prime@.service"
	unit := string(files(t, "prime@.service")[path])
	page := string(files(t, ".md")["docs/operate/install.md"])
	directives := names("`([A-Z][A-Za-z]+=[^`]+)`", page)
	if len(directives) == 0 {
		t.Error("docs/operate/install.md quotes no directive of the unit")
	}
	for _, directive := range directives {
		if !strings.Contains(unit, "\n"+directive+"\n") {
			t.Errorf("docs/operate/install.md quotes %s, which is not in %s", directive, path)
		}
	}
	binaries := names(`(?m)^ExecStart=(\S+)`, unit)
	if len(binaries) != 1 {
		t.Fatalf("%s starts %q, want one binary", path, binaries)
	}
	if want := "sed 's|" + binaries[0] + "|/usr/local/bin/prime|' " + path; !strings.Contains(page, want) {
		t.Errorf("docs/operate/install.md does not install the unit with %s", want)
	}
}

// TestTroublesInManual: what a replica can lack of its machine is in the manual, with what to do about it.
func TestTroublesInManual(t *testing.T) {
	t.Parallel()
	list := names(`(?m)^\t[A-Z]\w+ += "([a-z-]+)"`, string(files(t, "names.go")["internal/sys/health/names.go"]))
	_, page, _ := strings.Cut(string(files(t, ".md")["docs/operate/monitoring.md"]), "\n## Health warnings\n")
	for _, name := range list {
		if !strings.Contains(page, "\n| `"+name+"` |") {
			t.Errorf("docs/operate/monitoring.md does not say what to do about the trouble %s", name)
		}
	}
	if len(list) < 8 {
		t.Errorf("only %d troubles found", len(list))
	}
}
