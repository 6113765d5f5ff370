package releases

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
)

// internalPackage matches the qualifier of a type from an internal package. No program outside the module can name
// that package, so it may change between releases.
var internalPackage = regexp.MustCompile(`(` + regexp.QuoteMeta(module) + `|\./)internal/[\w/]+\.`)

// removed matches the names that no user page of the latest release shows, and that are gone.
var removed = regexp.MustCompile(`^- (\./sim\..*|.*(ContractFor|Flow|FindSelf|FindPermanent|KeepStarted|[LW]ANConfig)): removed$`)

// harmless reports whether a line of apidiff describes a change that breaks no program.
func harmless(line string) bool {
	if _, change, ok := strings.Cut(internalPackage.ReplaceAllString(line, "internal."), ": changed from "); ok {
		old := change[:(len(change)-len(" to "))/2]
		return change == old+" to "+old
	}
	return strings.HasPrefix(line, "- ./config.NewestRules: value changed ") || // it rises by definition
		strings.HasPrefix(line, "- ./config.WeakKeyFault: value changed ") || // the wording of an error
		removed.MatchString(line)
}

// TestAPI: a program that compiles with the public packages of the latest release compiles with the current ones.
//
//make:test-programs
func TestAPI(t *testing.T) { compareAPI(t, latest) }

func compareAPI(t *testing.T, releases ...*release) {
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
	current, packages := export(t, root), publicPackages(t, root)
	for _, r := range releases {
		t.Run(r.name, func(t *testing.T) {
			changes, err := exec.Command(tool, "-m", "-incompatible", export(t, r.source(t)), current).Output()
			if err != nil {
				t.Fatal(err)
			}
			for line := range strings.Lines(string(changes)) {
				if !harmless(strings.TrimSpace(line)) {
					t.Errorf("programs may not compile any more: %s", line)
				}
			}
			want := []string{"Relay.Claims: removed", "Work.Refusal: removed"}
			if got := exposedChanges(publicPackages(t, r.source(t)), packages); !slices.Equal(got, want) {
				t.Errorf("the incompatible changes are %q, want %q", got, want)
			}
		})
	}
}
