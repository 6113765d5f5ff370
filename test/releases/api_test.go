package releases

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// accepted is what the comparison of the public packages calls incompatible, and no program can notice.
var accepted = map[string]string{
	"- RecordsGone: changed from github.com/primebft/prime/internal/server/node.RecordsGone to " +
		"github.com/primebft/prime/internal/apply/delivery.RecordsGone": "only its internal package differs",
}

// moved maps the internal packages whose types appear in the public API of release 1 to their current directories.
var moved = map[string]string{
	"internal/clock": "internal/proto/clock",
	"internal/group": "internal/proto/group",
	"internal/node":  "internal/server/node",
	"internal/wire":  "internal/proto/wire",
}

// withMovedPackages returns a copy of a source tree in which the packages in moved have their current import paths.
// apidiff identifies a type by its import path, but no program outside the module can name an internal path.
func withMovedPackages(t *testing.T, source string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(source)); err != nil {
		t.Fatal(err)
	}
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".go" {
			return err
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		for from, to := range moved {
			text = bytes.ReplaceAll(text, []byte(`"`+module+from+`"`), []byte(`"`+module+to+`"`))
		}
		return os.WriteFile(path, text, 0o600)
	})
	if err != nil {
		t.Fatal(err)
	}
	for from, to := range moved {
		if err := os.MkdirAll(filepath.Join(dir, filepath.Dir(to)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(filepath.Join(dir, from), filepath.Join(dir, to)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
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
	for i, source := range []string{withMovedPackages(t, release1.source), today.source} {
		if err := run(source, tool, "-m", "-w", files[i], "github.com/primebft/prime"); err != nil {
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
