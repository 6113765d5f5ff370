package release2

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"testing"
)

// TestFrozen: the core of releases 1 and 2 is unchanged.
func TestFrozen(t *testing.T) {
	t.Parallel()
	const want = "9ae040d2ac0f77ab9ea55596862004d1c95daed676e948dfd49e8472aab9609f" // of all files, by path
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
