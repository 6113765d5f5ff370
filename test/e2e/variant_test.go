package e2e

import (
	"debug/buildinfo"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
)

// variant has the fields that prime variant and prime version print.
type variant struct {
	Seed      int
	Revision  string
	Modified  bool
	Functions int
	SamePlace int `json:"same_place"`
}

// TestVariant: a variant is Prime with another layout. It knows its seed and tells it to its owner.
func TestVariant(t *testing.T) {
	long(t)
	t.Parallel()
	const seed = 5000600070
	out := filepath.Join(t.TempDir(), "variant")
	usual := program(t, "prime")
	r := prime(t, nil, "variant", "--source", filepath.Join("..", ".."), "--out", out, "--seed", strconv.Itoa(seed),
		"--compare", usual, "--json")
	made := proctest.Decode[variant](t, r.Must())
	if made.Seed != seed || made.Functions < 10_000 || made.SamePlace*50 > made.Functions {
		t.Errorf("%+v", made)
	}
	if !strings.Contains(r.Err, "building the variant") {
		t.Errorf("it does not say what it does: %s", r.Err)
	}
	text := proctest.Run(t, exec.Command(out, "version", "--json")).Must()
	told := proctest.Decode[variant](t, text)
	if told.Seed != seed || told.Revision != made.Revision || told.Modified != made.Modified {
		t.Errorf("the report says %+v, and the variant %s", made, text)
	}
	// Metrics and the like may tell what the go command has written into a program.
	if info, err := buildinfo.ReadFile(out); err != nil || strings.Contains(info.String(), strconv.Itoa(seed)) ||
		strings.Contains(info.String(), "randlayout") {
		t.Errorf("its record of the build tells the seed: %v %v", info, err)
	}
	if info, err := os.Stat(out); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("others can read the layout: %v %v", info.Mode(), err)
	}
	if left, err := os.ReadDir(filepath.Dir(out)); err != nil || len(left) != 1 {
		t.Errorf("it left something behind: %v %v", left, err)
	}
}

// TestClassicVariant: a variant of prime-classic has another layout than the plain build, and shows its seed.
func TestClassicVariant(t *testing.T) {
	long(t)
	t.Parallel()
	out := filepath.Join(t.TempDir(), "prime")
	r := prime(t, nil, "variant", "--classic", "--source", filepath.Join("..", ".."), "--out", out, "--seed=77", "--json")
	if made := proctest.Decode[variant](t, r.Must()); made.SamePlace*50 >= made.Functions {
		t.Fatal(r)
	}
	text, err := exec.CommandContext(t.Context(), out, "--version").Output()
	if err != nil || !strings.HasPrefix(string(text), "prime-classic ") || !strings.Contains(string(text), "seed 77\n") {
		t.Errorf("--version: %s, %v", text, err)
	}
}
