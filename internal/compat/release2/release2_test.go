package release2

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// TestFrozen: the core of releases 1 and 2 is unchanged.
func TestFrozen(t *testing.T) {
	t.Parallel()
	const want = "9f547e4cb255f6df6132ac1406468a42852c6830bb4d8f513dbabe652a98b495" // of all files, by path
	sum, files := sha256.New(), 0
	err := fs.WalkDir(os.DirFS("core"), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := os.ReadFile("core/" + path)
		fmt.Fprintf(sum, "%s %d\n%s", path, len(text), text)
		files++
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprintf("%x", sum.Sum(nil)); got != want {
		t.Errorf("%d files in internal/compat/release2/core have the hash %s, not %s. They replay the logs of "+
			"release 2, and most also run clusters with rules 1. Put the files back, and make the change in "+
			"internal/core", files, got, want)
	}
}

// TestSharedPackages: the packages that the frozen core imports from the current one are unchanged.
func TestSharedPackages(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{
		"election": "35bd09ef063dabcc00f01e62a656264f350efa7ad0a15964f1a6006d5e484a04",
		"rbcast":   "3b92bb6750aa38573c6243e08efd2d269910792c987e9da895ae615105b8a4f3",
		"recon":    "e630dbe8f1e619676afbe70c73b0f561f72441f96fa217479529c9eef6b93567",
		"session":  "b48bf267114a4624ffc4d48b47483d6efea235163d08c4da0f1a0a556bac3249",
		"window":   "b54854b9577b6a0f6f8917548a38923213feef52bea9a4edb554087b4d069440",
	} {
		files, err := filepath.Glob(filepath.Join("../../core", name, "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		sum := sha256.New()
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if !strings.HasSuffix(file, "_test.go") {
				sum.Write(text)
			}
		}
		if got := fmt.Sprintf("%x", sum.Sum(nil)); got != want {
			t.Errorf("internal/core/%s has the hash %s, not %s. The frozen core replays logs with it. If its calls "+
				"give the same results as before, record the hash here, and any new field in image.laterFields. "+
				"Otherwise, give the frozen core a copy of the unchanged package", name, got, want)
		}
	}
}

// TestLayout: images of release 2 can be read, and release 2 can read those that are written under its rules.
func TestLayout(t *testing.T) {
	t.Parallel()
	const want = "0435ad7bde052159b94a3842b7487ab01307684c1a04879cc8fd8c0cb927b7ff"
	if runtime.GOARCH != "amd64" {
		t.Skip("a layout has the name of the architecture in it, and this one is known")
	}
	l, err := Layout()
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprintf("%x", l.Fingerprint()); got != want {
		t.Errorf("images of release 2 have the layout %s now, and had %s: a type that they contain has changed "+
			"(in effect, wire, group, clock or trace). Put it back, or give release 2 a copy of its own of what it "+
			"was", got, want)
	}
}
