package sim

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

// huntPackage is the program that looks for violations.
const huntPackage = "internal/sim/testdata/hunt"

// builds makes the programs that have planted bugs in them, with the sources as they are (go build -overlay). So the
// core needs no hooks for that.
type builds struct {
	dir, root string
	overlay   string          // of all bugs that are woven
	woven     map[string]bool // which these are
	done      sync.Map        // what has been run once, by key: func() error
}

// newBuilds prepares for these bugs. The programs last as long as the test and its subtests.
func newBuilds(t *testing.T, bugs []mutant) *builds {
	t.Helper()
	b := &builds{dir: t.TempDir(), root: root(t)}
	texts, woven := weave(t, bugs)
	b.overlay, b.woven = writeOverlay(t, texts), woven
	return b
}

// once does something for the first who asks; all get its result.
func (b *builds) once(key string, do func() error) error {
	f, _ := b.done.LoadOrStore(key, sync.OnceValue(do))
	return f.(func() error)()
}

// program is the hunt, or the tests of another package, for a bug. It has that bug if it is run by m.command.
func (b *builds) program(t *testing.T, m mutant, pkg string) string {
	t.Helper()
	dir, overlay := b.dir, b.overlay
	if !b.woven[m.name] && len(m.edits) > 0 {
		dir, overlay = t.TempDir(), writeOverlay(t, plant(t, m))
	}
	binary := filepath.Join(dir, filepath.FromSlash(pkg), "program")
	err := b.once(binary, func() error {
		args := []string{"test", "-c", "-vet=off"}
		if pkg == huntPackage {
			args = []string{"build"}
		}
		build := exec.Command("go", append(args, "-ldflags=-s -w", "-overlay", overlay, "-o", binary, "./"+pkg)...)
		build.Dir = b.root
		// As others build it, so that they share what was compiled.
		build.Env = append(build.Environ(), "CGO_ENABLED=0")
		if out, err := build.CombinedOutput(); err != nil {
			return fmt.Errorf("the bug does not compile: %w\n%s", err, out)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return binary
}

// writeOverlay writes texts, and the overlay that puts them in the place of their paths. It returns the overlay.
func writeOverlay(t *testing.T, texts map[string]string) string {
	t.Helper()
	dir, overlay := t.TempDir(), struct{ Replace map[string]string }{map[string]string{}}
	for path, text := range texts {
		overlay.Replace[path] = filepath.Join(dir, fmt.Sprintf("%d.go", len(overlay.Replace)))
		if err := os.WriteFile(overlay.Replace[path], []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	list, err := json.Marshal(overlay)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(file, list, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// root is the folder of the module.
func root(t *testing.T) string {
	t.Helper()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	return root
}

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
