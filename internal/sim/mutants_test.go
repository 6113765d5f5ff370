package sim

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

// mutantSeeds is within how many worlds every planted bug has to be found.
const mutantSeeds = "500"

// TestPlantedBugs runs the simulator with each bug in testdata/mutants, and expects it to find a violation. So the
// checkers are tested.
//
//make:bugs
func TestPlantedBugs(t *testing.T) {
	if testing.Short() {
		t.Skip("builds programs")
	}
	t.Parallel()
	bugs := readMutants(t, "mutants")
	if len(bugs) < 12 {
		t.Fatalf("%d planted bugs: there should be a dozen at least", len(bugs))
	}
	bugs = slices.DeleteFunc(bugs, func(m mutant) bool { return !planted(m.name) })
	builds, slots := newBuilds(t, bugs), make(chan struct{}, runtime.GOMAXPROCS(0))
	run := func(m mutant, check func(t *testing.T, found string)) {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			skipIfPassed(t)
			slots <- struct{}{}
			defer func() { <-slots }()
			check(t, hunt(t, builds.program(t, m, huntPackage), m))
		})
	}
	// A hunt that is itself broken would find every bug.
	run(mutant{name: "none", flags: []string{"-to", "20"}}, func(t *testing.T, found string) {
		if found != "" {
			t.Errorf("found without a bug: %s", found)
		}
	})
	for _, m := range bugs {
		run(m, func(t *testing.T, found string) {
			if t.Logf("%s\nfound: %s", m.why, found); found == "" {
				t.Errorf("not found in %s worlds: %s", mutantSeeds, m.why)
			}
		})
	}
}

// bugName is a planted bug's name: its file's, without the folder and the ending.
func bugName(file string) string { return strings.TrimSuffix(filepath.Base(file), ".txt") }

// bugShares is the number of parts into which the bugs are divided, because planting all of them takes long.
const bugShares = 40

// planted reports whether this run plants a bug. With PRIME_EVERY_BUG it plants all. Otherwise the text of
// PRIME_BUG_SEED, which the Makefile sets to the commit, selects one share.
func planted(name string) bool {
	sum := sha256.Sum256([]byte(os.Getenv("PRIME_BUG_SEED") + name))
	return os.Getenv("PRIME_EVERY_BUG") != "" || binary.BigEndian.Uint32(sum[:])%bugShares == 0
}

// skipIfPassed lets an interrupted run resume. If PRIME_BUG_PASSED names a directory, a test that passes leaves a file
// there, and is skipped from then on. The directory must belong to one state of the source.
func skipIfPassed(t *testing.T) {
	dir := os.Getenv("PRIME_BUG_PASSED")
	if dir == "" {
		return
	}
	path := filepath.Join(dir, filepath.FromSlash(t.Name()))
	if _, err := os.Stat(path); err == nil {
		t.Skip("passed in an earlier run")
	}
	t.Cleanup(func() {
		if t.Failed() {
			return
		}
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
			t.Error(err)
		}
	})
}

// mutant is a planted bug.
type mutant struct {
	name  string
	path  string
	seed  string // flags of the hunt and a seed that finds the bug; see TestRegressionSeedsFindTheirBugs
	why   string
	flags []string // of the hunt
	fails []string // tests that have to fail because of it: the package, a space, the test's name; see TestDefectiveRules
	edits []edit
}

// edit replaces the only occurrence of the lines old in file by new.
type edit struct{ file, old, new string }

// readMutant reads a bug: a line "why: …", optional lines "flags: …" and "seed: …", any number of lines "fails: …",
// then for each edit "file: …", a line "--- old", the old text, a line "--- new" and the new text.
func readMutant(t *testing.T, name string) (m mutant) {
	t.Helper()
	m.name, m.path = bugName(name), name
	var into *string
	for _, line := range strings.SplitAfter(readText(t, name), "\n") {
		switch trimmed := strings.TrimSpace(line); {
		case strings.HasPrefix(line, "why: "):
			m.why = strings.TrimPrefix(trimmed, "why: ")
		case strings.HasPrefix(line, "flags: "):
			m.flags = strings.Fields(strings.TrimPrefix(trimmed, "flags: "))
		case strings.HasPrefix(line, "seed: ") && m.seed == "":
			m.seed = strings.TrimPrefix(trimmed, "seed: ")
		case strings.HasPrefix(line, "fails: "):
			m.fails = append(m.fails, strings.TrimPrefix(trimmed, "fails: "))
		case strings.HasPrefix(line, "file: "):
			m.edits, into = append(m.edits, edit{file: strings.TrimPrefix(trimmed, "file: ")}), nil
		case trimmed == "--- old" && len(m.edits) > 0:
			into = &m.edits[len(m.edits)-1].old
		case trimmed == "--- new" && len(m.edits) > 0:
			into = &m.edits[len(m.edits)-1].new
		case into != nil:
			*into += line
		case trimmed != "":
			t.Fatalf("%s: unexpected line %q", name, trimmed)
		}
	}
	if m.why == "" || len(m.edits) == 0 {
		t.Fatalf("%s: no reason or no edit", name)
	}
	for _, e := range m.edits {
		if e.old == e.new || strings.TrimSpace(e.old) == "" {
			t.Fatalf("%s: an edit of %s changes nothing", name, e.file)
		}
	}
	return m
}

// readMutants reads the bugs of folders of testdata.
func readMutants(t *testing.T, folders ...string) (bugs []mutant) {
	t.Helper()
	for _, folder := range folders {
		files, err := filepath.Glob(filepath.Join("testdata", folder, "*.txt"))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			bugs = append(bugs, readMutant(t, file))
		}
	}
	return bugs
}

// command runs a program that was built for a bug, with that bug.
func (m mutant) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), bugVariable+"="+m.name)
	return cmd
}

// plant returns the texts of the files that a bug changes, by path.
func plant(t *testing.T, m mutant) map[string]string {
	t.Helper()
	texts := map[string]string{}
	for _, e := range m.edits {
		path, count := filepath.Join(root(t), filepath.FromSlash(e.file)), 0
		if texts[path] == "" {
			texts[path] = readText(t, path)
		}
		if texts[path], count = replaceLines(texts[path], e.old, e.new); count != 1 {
			t.Fatalf("%s has the old text %d times; %s has to be planted anew:\n%s", e.file, count, m.name, e.old)
		}
	}
	return texts
}

// replaceLines replaces the lines of before by those of after wherever text has them, whatever their indentation, and says
// how often that was.
func replaceLines(text, before, after string) (string, int) {
	lines, want := strings.SplitAfter(text, "\n"), strings.Split(strings.TrimSuffix(before, "\n"), "\n")
	var out strings.Builder
	count := 0
	for i := 0; i < len(lines); i++ {
		matches := i+len(want) <= len(lines)
		for j := 0; matches && j < len(want); j++ {
			matches = strings.TrimSpace(lines[i+j]) == strings.TrimSpace(want[j])
		}
		if !matches {
			out.WriteString(lines[i])
			continue
		}
		out.WriteString(after)
		i += len(want) - 1
		count++
	}
	return out.String(), count
}

// hunt runs the binary and returns the violation that it found, empty if none.
func hunt(t *testing.T, binary string, m mutant) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Minute)
	defer cancel()
	cmd := m.command(ctx, binary, append([]string{"-to", mutantSeeds}, m.flags...)...)
	cmd.Env = append(cmd.Env, "GOMAXPROCS=1", "GOGC=400")
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	switch {
	case err == nil:
		return ""
	case errors.As(err, &exit) && exit.ExitCode() == 1:
		return strings.TrimSpace(string(out))
	}
	t.Fatalf("%v\n%s", err, out)
	return ""
}
