package sim

import (
	"errors"
	"fmt"
	"go/token"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// TestDefectiveRules plants the bugs that name tests, those of testdata/mutants that the simulator finds too and those of
// testdata/rules that only a test is sharp enough for, and expects each of these tests to fail.
//
//make:bugs
func TestDefectiveRules(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the tests of packages")
	}
	t.Parallel()
	bugs := slices.DeleteFunc(readMutants(t, "mutants", "rules"), func(m mutant) bool { return len(m.fails) == 0 })
	if len(bugs) < 20 {
		t.Errorf("%d bugs name tests: there should be twenty at least", len(bugs))
	}
	bugs = slices.DeleteFunc(bugs, func(m mutant) bool { return !planted(m.name) })
	builds, slots := newBuilds(t, bugs), make(chan struct{}, runtime.GOMAXPROCS(0))
	for _, m := range bugs {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			skipIfPassed(t)
			slots <- struct{}{}
			defer func() { <-slots }()
			for _, f := range m.fails {
				pkg, name, ok := strings.Cut(f, " ")
				if !ok {
					t.Fatalf("%q: want a package and a test", f)
				}
				expectFailure(t, builds, m, pkg, name)
			}
		})
	}
}

// TestBugsCanBePlanted checks, without building anything, that every bug still finds the lines that it changes.
//
//make:bugs
func TestBugsCanBePlanted(t *testing.T) {
	t.Parallel()
	names := map[string]bool{}
	for _, folder := range []string{"mutants", "rules"} {
		bugs := readMutants(t, folder)
		if len(bugs) < 30 {
			t.Fatalf("%d bugs are in %s", len(bugs), folder)
		}
		for _, m := range bugs {
			t.Run(m.name, func(t *testing.T) {
				if plant(t, m); folder == "rules" && len(m.fails) == 0 {
					t.Error("it names no test")
				}
				if names[m.name] || !token.IsIdentifier("bug_"+m.name) {
					t.Error("its name is taken, or has more than letters, digits and underscores")
				}
				names[m.name] = true
			})
		}
	}
}

// expectFailure runs a test with a bug. Where bugs are woven in, it has to pass without one: else it might fail because
// of the weaving.
func expectFailure(t *testing.T, builds *builds, m mutant, pkg, name string) {
	t.Helper()
	binary := builds.program(t, m, pkg)
	run := func(m mutant) (string, error) {
		cmd := m.command(t.Context(), binary, "-test.run", exactly(name), "-test.timeout", "15m", "-test.failfast")
		cmd.Dir = withTestdata(t, builds.root, filepath.FromSlash(pkg))
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	out, err := run(m)
	failed := strings.Contains(out, "--- FAIL: "+name)
	switch {
	case !failed && strings.Contains(out, "panic: test timed out"):
		// A slow machine has the same effect, so this is no detection.
		t.Errorf("%s: %s %s timed out; if the bug makes it hang, give its wait a limit\n%s", m.why, pkg, name, out)
	case err == nil || !failed && !strings.Contains(out, "panic: "):
		t.Errorf("%s: %s %s does not fail on the defective rule: %v\n%s", m.why, pkg, name, err, out)
	}
	if !builds.woven[m.name] {
		return
	}
	err = builds.once(pkg+" "+name, func() error {
		if out, err := run(mutant{}); err != nil {
			return fmt.Errorf("%s %s fails without a bug: %w\n%s", pkg, name, err, out)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// withTestdata is a folder with a copy of a package's test data: tests that fail may leave something there.
// The manual, which some tests read, is at its usual relative path.
func withTestdata(t *testing.T, root, pkg string) string {
	t.Helper()
	top := t.TempDir()
	dir, data := filepath.Join(top, pkg), filepath.Join(root, pkg, "testdata")
	err := errors.Join(os.MkdirAll(dir, 0o700), os.Symlink(filepath.Join(root, "docs"), filepath.Join(top, "docs")))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(data); err != nil {
		return dir
	}
	if err := os.CopyFS(filepath.Join(dir, "testdata"), os.DirFS(data)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// exactly is the pattern that matches one test, or subtest, and no other.
func exactly(name string) string {
	parts := strings.Split(name, "/")
	for i, p := range parts {
		parts[i] = "^" + strings.ReplaceAll(p, ".", `\.`) + "$"
	}
	return strings.Join(parts, "/")
}
