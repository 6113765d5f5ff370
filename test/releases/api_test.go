package releases

import (
	"encoding/json"
	"os"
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

// harmless reports whether a line of apidiff describes a change that breaks no program.
func harmless(line string) bool {
	if _, change, ok := strings.Cut(internalPackage.ReplaceAllString(line, "internal."), ": changed from "); ok {
		old := change[:(len(change)-len(" to "))/2]
		return change == old+" to "+old
	}
	return strings.HasPrefix(line, "- ./config.NewestRules: value changed ") || // it rises by definition
		strings.HasPrefix(line, "- ./config.WeakKeyFault: value changed ") || // the wording of an error
		line == "- package "+module+"test/release1: removed" // it had only tests
}

// TestAPI: a program that compiles with the public packages of the latest release compiles with the current ones.
//
//make:test-programs
func TestAPI(t *testing.T) { compareAPI(t, latest) }

// TestAPIOfEarlierReleases is TestAPI for all other releases.
func TestAPIOfEarlierReleases(t *testing.T) { compareAPI(t, released[:len(released)-1]...) }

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
			var want []string
			if was := releasedClaims[r]; was != "" {
				want = []string{"Relay.Claims: changed from " + was + " to func(args ...any) PublicKey"}
			}
			if got := exposedChanges(publicPackages(t, r.source(t)), packages); !slices.Equal(got, want) {
				t.Errorf("the incompatible changes are %q, want %q", got, want)
			}
		})
	}
}

// releasedClaims is the one recorded exception: virtual.Network.Relay(i).Claims was released in two forms. The
// variadic method accepts the calls of both (TestReleasedClaims), but its type is that of neither.
var releasedClaims = map[*release]string{
	release2: "func(b []byte) PublicKey",
	release3: "func(b []byte) PublicKey",
	release4: "func(now Instant, neighbour int, b []byte) PublicKey",
}

// TestExamples: the examples of release 1 compile with today's packages, and print what they say.
func TestExamples(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	replace := map[string]string{} // today's files by those of release 1; "" is none
	for _, pattern := range []string{"*_test.go", "client/*_test.go", "sim/*_test.go", "examples/*/*.go"} {
		for i, r := range []*release{today, release1} {
			files, err := filepath.Glob(filepath.Join(r.source(t), pattern))
			if err != nil || len(files) == 0 {
				t.Fatalf("no %s: %v", pattern, err)
			}
			for _, f := range files {
				name, err := filepath.Rel(r.source(t), f)
				if err != nil {
					t.Fatal(err)
				}
				if i == 0 {
					replace[name] = ""
				} else if filepath.Base(f) == "example_test.go" || !strings.HasSuffix(f, "_test.go") {
					replace[name] = f
				}
			}
		}
	}
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err == nil {
		err = os.WriteFile(overlay, text, 0o600)
	}
	if err == nil {
		err = run(root, "go", "build", "-overlay", overlay, "./examples/app-socket", "./examples/own-transfer")
	}
	if err == nil {
		err = run(root, "go", "test", "-vet=off", "-overlay", overlay, "-run", "^Example", ".", "./client", "./sim")
	}
	if err != nil {
		t.Error(err)
	}
}
