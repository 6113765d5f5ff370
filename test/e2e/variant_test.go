package e2e

import (
	"debug/buildinfo"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// TestVariant: a variant is Prime with another layout. It knows its seed and tells it to its owner.
func TestVariant(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	const seed = 5000600070
	out := filepath.Join(t.TempDir(), "variant")
	usual := program(t, "prime")
	r := prime(t, nil, "variant", "--source", filepath.Join("..", ".."), "--out", out, "--seed", strconv.Itoa(seed),
		"--compare", usual, "--json")
	var made, told struct {
		Seed      int
		Revision  string
		Modified  bool
		Functions int
		SamePlace int `json:"same_place"`
	}
	if err := json.Unmarshal([]byte(r.out), &made); err != nil || r.code != 0 {
		t.Fatalf("exit %d: %v\n%s%s", r.code, err, r.out, r.err)
	}
	if made.Seed != seed || made.Functions < 10_000 || made.SamePlace*50 > made.Functions {
		t.Errorf("%+v", made)
	}
	if !strings.Contains(r.err, "building the variant") {
		t.Errorf("it does not say what it does: %s", r.err)
	}
	text, err := exec.CommandContext(t.Context(), out, "version", "--json").Output()
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(text, &told); err != nil {
		t.Fatal(err)
	}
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
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	out := filepath.Join(t.TempDir(), "prime")
	r := prime(t, nil, "variant", "--classic", "--source", filepath.Join("..", ".."), "--out", out, "--seed=77", "--json")
	var made struct {
		Functions int
		SamePlace int `json:"same_place"`
	}
	if err := json.Unmarshal([]byte(r.out), &made); err != nil || r.code != 0 || made.SamePlace*50 >= made.Functions {
		t.Fatalf("exit %d: %v\n%s%s", r.code, err, r.out, r.err)
	}
	text, err := exec.CommandContext(t.Context(), out, "--version").Output()
	if err != nil || !strings.HasPrefix(string(text), "prime-classic ") || !strings.Contains(string(text), "seed 77\n") {
		t.Errorf("--version: %s, %v", text, err)
	}
}
