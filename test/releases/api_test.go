package releases

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// accepted is what the comparison of the public packages calls incompatible, and no program can notice.
var accepted = map[string]string{
	"- RecordsGone: changed from github.com/primebft/prime/internal/node.RecordsGone to " +
		"github.com/primebft/prime/internal/apply/delivery.RecordsGone": "only its internal package differs",
}

// TestAPI: whatever compiles with the public packages of release 1 compiles with those of today.
func TestAPI(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	release1.need(t)
	today.need(t)
	path, err := exec.Command("go", "tool", "-n", "apidiff").Output()
	if err != nil {
		t.Fatal(err)
	}
	tool, dir := strings.TrimSpace(string(path)), t.TempDir()
	files := []string{filepath.Join(dir, "old"), filepath.Join(dir, "today")}
	for i, r := range []*release{release1, today} {
		if err := run(r.source, tool, "-m", "-w", files[i], "github.com/primebft/prime"); err != nil {
			t.Fatal(err)
		}
	}
	changes, err := exec.Command(tool, "-m", "-incompatible", files[0], files[1]).Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(changes)) {
		if line = strings.TrimSpace(line); accepted[line] == "" {
			t.Errorf("programs of release 1 may not compile any more: %s", line)
		}
	}
}

// TestExamples: the examples of release 1 compile with today's packages, and print what they say.
func TestExamples(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	release1.need(t)
	today.need(t)
	replace := map[string]string{} // today's files by those of release 1; "" is none
	for _, pattern := range []string{"*_test.go", "client/*_test.go", "sim/*_test.go", "examples/*/*.go"} {
		for i, r := range []*release{today, release1} {
			files, err := filepath.Glob(filepath.Join(r.source, pattern))
			if err != nil || len(files) == 0 {
				t.Fatalf("no %s: %v", pattern, err)
			}
			for _, f := range files {
				name, err := filepath.Rel(r.source, f)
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
