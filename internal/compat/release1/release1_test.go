package release1

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"testing"
)

// TestFrozen: the sub-protocols below this package are unchanged. Package release2 pins the rest of the core.
func TestFrozen(t *testing.T) {
	t.Parallel()
	const want = "b5ae8e4a542bf70ba9b48ee7ab219eff07019c36cc075909dd0a84428251bae2" // of all files, by path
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
		t.Errorf("%d files in internal/compat/release1/core have the hash %s, not %s. They are the rules of "+
			"release 1, which do not change: clusters still run them, and logs have to be "+
			"replayed as they were written. Put the files back, and make the change in internal/core, or in what is "+
			"around both cores", files, got, want)
	}
}

// TestLayout: images of release 1 can be read, and release 1 can read those that are written under its rules.
func TestLayout(t *testing.T) {
	t.Parallel()
	const want = "1388dd19d40feafd3c3887021fef00c7aaeeef3922818749825c9618e8a5733c"
	if runtime.GOARCH != "amd64" {
		t.Skip("a layout has the name of the architecture in it, and this one is known")
	}
	l, err := Layout()
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprintf("%x", l.Fingerprint()); got != want {
		t.Errorf("images of release 1 have the layout %s now, and had %s: a type that they contain has changed "+
			"(in effect, wire, group, clock or trace). Put it back, or give release 1 a copy of its own of what it "+
			"was", got, want)
	}
}
