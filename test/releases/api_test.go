package releases

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
)

// internalPackage matches the qualifier of a type from an internal package. No program outside the module can name
// that package, so it may change between releases.
var internalPackage = regexp.MustCompile(`(` + regexp.QuoteMeta(module) + `|\./)internal/[\w/]+\.`)

// harmless reports whether a line of apidiff describes a change that breaks no program.
func harmless(line string) bool {
	if _, change, ok := strings.Cut(internalPackage.ReplaceAllString(line, "internal."), ": changed from "); ok {
		old := change[:(len(change)-len(" to "))/2]
		return change == old+" to "+old
	}
	return strings.HasPrefix(line, "- ./config.NewestRules: value changed ") || // it rises by definition
		strings.HasPrefix(line, "- package "+module+"test/") // it had only tests
}

// TestAPI: a program that compiles with the public packages of the latest release compiles with the current ones.
//
//make:test-programs
func TestAPI(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	tool := proctest.Build(t, proctest.Program{Package: "golang.org/x/exp/cmd/apidiff"})
	export := func(t *testing.T, source string) string {
		file := filepath.Join(t.TempDir(), "api")
		if err := run(source, tool, "-m", "-w", file, strings.TrimSuffix(module, "/")); err != nil {
			t.Fatal(err)
		}
		return file
	}
	old := latest.source(t)
	changes, err := exec.Command(tool, "-m", "-incompatible", export(t, old), export(t, root)).Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(changes)) {
		if !harmless(strings.TrimSpace(line)) {
			t.Errorf("programs may not compile any more: %s", line)
		}
	}
	for _, change := range exposedChanges(publicPackages(t, old), publicPackages(t, root)) {
		t.Errorf("programs may not compile any more: %s", change)
	}
}
