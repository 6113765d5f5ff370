package matrix

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// bug is a planted bug: it replaces text that occurs exactly once in a file. An overlay keeps hooks out of the
// production code, and can express any bug.
type bug struct {
	file, old, new string
	test           string // pattern of the test that must fail
	evidence       string // in the output of that test
}

var bugs = map[string]bug{
	"WithTransport turns off the check for lost state": {
		file:     "internal/engine/membership/start.go",
		old:      "	case s.canAsk() && !s.OwnTransport:\n",
		new:      "	case s.OwnTransport:\n return accept\n case s.canAsk():\n",
		test:     "TestLostDisks/own",
		evidence: "a blank replica takes part",
	},
	"an application that gains snapshots is restored from the record history": {
		file:     "internal/apply/delivery/embedded.go",
		old:      "	if c.content == History || c.at.Ordinal == 0 || early {\n",
		new:      "	if !early && c.open != nil {\n c.content = Snapshot\n } else {\n",
		test:     "TestApplicationGainsSnapshots",
		evidence: "Restore returned after reading",
	},
}

// plant returns the path of the file that a bug changes, and its text with the bug.
func (b bug) plant(t *testing.T) (path, text string) {
	t.Helper()
	path, err := filepath.Abs(filepath.Join(root, b.file))
	must(t, err)
	source, err := os.ReadFile(path)
	must(t, err)
	if count := strings.Count(string(source), b.old); count != 1 {
		t.Fatalf("%s has this text %d times; update the bug in test/matrix/bugs_test.go:\n%s", b.file, count, b.old)
	}
	return path, strings.Replace(string(source), b.old, b.new, 1)
}

// TestBugsCanBePlanted: the code that each bug replaces still exists.
func TestBugsCanBePlanted(t *testing.T) {
	for _, b := range bugs {
		b.plant(t)
	}
}

// TestPlantedBugs runs this test binary again for each bug, with replicas that are built with the bug. The test that
// the bug names must fail, and for the right reason.
//
//make:bugs
func TestPlantedBugs(t *testing.T) {
	if os.Getenv("PRIME_EVERY_BUG") == "" {
		t.Skip("only in make bugs, which sets PRIME_EVERY_BUG")
	}
	for name, b := range bugs {
		t.Run(name, func(t *testing.T) {
			path, text := b.plant(t)
			dir := t.TempDir()
			changed, overlay := filepath.Join(dir, "changed.go"), filepath.Join(dir, "overlay.json")
			replace, err := json.Marshal(map[string]any{"Replace": map[string]string{path: changed}})
			must(t, err)
			must(t, os.WriteFile(changed, []byte(text), 0o600))
			must(t, os.WriteFile(overlay, replace, 0o600))
			run := exec.CommandContext(t.Context(), os.Args[0], "-test.run", b.test)
			run.Env = append(os.Environ(), overlayVariable+"="+overlay)
			output, err := run.CombinedOutput()
			_, found, ok := strings.Cut(string(output), b.evidence)
			if err == nil || !ok {
				t.Fatalf("%s does not fail with %q: %v\n%s", b.test, b.evidence, err, output)
			}
			found, _, _ = strings.Cut(found, "\n")
			t.Logf("found by %s: %s%s", b.test, b.evidence, found)
		})
	}
}
