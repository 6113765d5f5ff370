package variant

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/internal/commandline/commandtest"
)

// prime has the command that is tested.
var prime commandtest.Program[struct {
	Variant Command `cmd:""`
}]

// TestVariantUsage: whoever mistypes prime variant is told so at once, and loses no file.
func TestVariantUsage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	notes := filepath.Join(dir, "notes")
	if err := os.WriteFile(notes, []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	source, out := filepath.Join("..", "..", "..", ".."), filepath.Join(dir, "out")
	for _, c := range []struct {
		args string
		code int
		says string
	}{
		{"", commandline.ExitUsage, "--source"},
		{"--out " + out, commandline.ExitUsage, "--source is missing"},
		{"--seed 3 --compare " + notes + " " + notes, commandline.ExitUsage, "--source is missing"},
		{"--compare " + notes, commandline.ExitUsage, "--compare FILE FILE"},
		{"--source " + source, commandline.ExitUsage, "--out is missing"},
		{"--source " + source + " --out " + out + " " + notes, commandline.ExitUsage, "name binaries only with"},
		{"--source " + source + " --out " + out + " --seed 0", commandline.ExitUsage, "--seed 0: must be from 1"},
		{"--source " + source + " --out " + out + " --seed 9007199254740992", commandline.ExitUsage, "must be from 1"},
		{"--source " + source + " --out " + notes, commandline.ExitUsage, "is not a Go binary"},
		{"--source " + source + " --out " + dir, commandline.ExitUsage, "is not a Go binary"},
		{"--source " + source + " --out " + out + " --compare " + notes, commandline.ExitFailed, "--compare: " + notes},
		{"--source " + dir + " --out " + out, commandline.ExitFailed, "git clone"},
	} {
		r := prime.Run(append([]string{"variant"}, strings.Fields(c.args)...)...)
		if r.Code != c.code || r.Out != "" || !strings.Contains(r.Err, c.says) || strings.Count(r.Err, "\n") != 1 {
			t.Errorf("prime variant %s: exit %d, want %d and %q\n%s%s", c.args, r.Code, c.code, c.says, r.Out, r.Err)
		}
	}
	if text, err := os.ReadFile(notes); err != nil || string(text) != "mine" {
		t.Errorf("a file was replaced: %q %v", text, err)
	}
}

// TestCompareItself: the program of this test has everything in common with itself.
func TestCompareItself(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	r := prime.Run("variant", "--compare", self, self, "--json")
	if r.Code == commandline.ExitFailed && strings.Contains(r.Err, "CGO_ENABLED=0") {
		t.Skip("this test was built with C code, as the race detector needs it")
	}
	v := commandtest.Decode[comparisonView](t, r.Out)
	if v.Program != self || v.With != self || v.Functions < 5000 || v.SamePlace != v.Functions ||
		v.SameWindow != v.Windows {
		t.Errorf("exit %d: %+v\n%s", r.Code, v, r.Err)
	}
	if text := prime.Must(t, "variant", "--compare", self, self); !strings.Contains(text, "100.000 %") {
		t.Error(text)
	}
}
