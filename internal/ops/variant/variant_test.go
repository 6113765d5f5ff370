package variant

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// module makes a small program's source and returns its folder.
func module(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	write(t, filepath.Join(dir, "go.mod"), "module example.org/small\n\ngo 1.26\n")
	write(t, filepath.Join(dir, "small", "main.go"),
		"package main\n\nvar seed = \"none\"\n\nfunc main() { print(\"seed \", seed) }\n")
	return dir
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// open looks at a tree that is in order.
func open(t *testing.T, dir string) *Tree {
	t.Helper()
	tree, err := Open(t.Context(), dir, "small", func(line string) { t.Log(line) })
	if err != nil {
		t.Fatal(err)
	}
	return tree
}

// built is the program of a fresh copy of the source, with its layout.
func built(t *testing.T, seed uint64, text string) (string, Layout) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "program")
	if err := open(t, module(t)).Build(t.Context(), path, seed, map[string]string{"main.seed": text}); err != nil {
		t.Fatal(err)
	}
	layout, err := ReadLayout(path)
	if err != nil {
		t.Fatal(err)
	}
	return path, layout
}

// TestSameSeedSameBytes: whoever has source, seed and toolchain can check a variant, wherever the source is and
// whatever flags the user prefers.
func TestSameSeedSameBytes(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	first, _ := built(t, 7, "x")
	t.Setenv("GOFLAGS", "-ldflags=-s")
	second, _ := built(t, 7, "x")
	a, errA := os.ReadFile(first)
	b, errB := os.ReadFile(second)
	if errA != nil || errB != nil || len(a) == 0 {
		t.Fatal(errA, errB, len(a))
	}
	if !bytes.Equal(a, b) {
		t.Error("one seed has made two programs")
	}
}

// TestSeedsDiffer: each seed has a layout of its own, far from that without a seed, and the program does the same.
func TestSeedsDiffer(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	plain, without := built(t, 0, "any")
	_, seven := built(t, 7, "any")
	eight, other := built(t, 8, "any")
	for name, d := range map[string]Difference{
		"7 and none": Compare(seven, without), "8 and none": Compare(other, without), "7 and 8": Compare(seven, other),
	} {
		if d.Functions < 500 || d.Windows < 50_000 {
			t.Errorf("%s: too little was compared: %+v", name, d)
		}
		if d.SamePlace*50 > d.Functions || d.LongestRun > 20 || d.SameWindow*50 > d.Windows {
			t.Errorf("%s: the layouts have much in common: %+v", name, d)
		}
	}
	for _, path := range []string{plain, eight} {
		if out, err := exec.CommandContext(t.Context(), path).CombinedOutput(); err != nil || string(out) != "seed any" {
			t.Errorf("%s: %v\n%s", path, err, out)
		}
	}
	all := Compare(seven, seven)
	if all.SamePlace != all.Functions || all.LongestRun != len(seven.Functions) || all.SameWindow != all.Windows {
		t.Errorf("a program differs from itself: %+v", all)
	}
}

// TestEverySystem: programs for other systems can be made and read here, and those without symbols, too.
func TestEverySystem(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, system := range []string{"linux/arm64", "darwin/arm64"} {
		name, arch, _ := strings.Cut(system, "/")
		t.Setenv("GOOS", name)
		t.Setenv("GOARCH", arch)
		path, layout := built(t, 7, "x")
		tree := open(t, module(t))
		stripped := filepath.Join(t.TempDir(), "stripped")
		if _, err := tree.run(t.Context(), "build", "-ldflags=-s -w "+strings.Join(layoutFlags(7, name, arch), " "),
			"-o", stripped, "./small"); err != nil {
			t.Fatal(err)
		}
		bare, err := ReadLayout(stripped)
		if err != nil {
			t.Fatal(err)
		}
		if d := Compare(layout, bare); d.Functions < 500 || d.SamePlace != d.Functions || d.Start != d.OtherStart {
			t.Errorf("%s: %s without symbols is another: %+v", system, path, d)
		}
	}
}

// TestLayoutFlags: a seed stands for the same layout for ever.
func TestLayoutFlags(t *testing.T) {
	t.Parallel()
	if got := strings.Join(layoutFlags(7, "linux", "amd64"), " "); got != "-randlayout=2061307558 -T=0x87b1000" {
		t.Errorf("seed 7 has become %s", got)
	}
	if got := layoutFlags(7, "darwin", "arm64"); len(got) != 1 {
		t.Errorf("macOS moves programs by itself: %v", got)
	}
}

// TestNewSeed: seeds are fresh, and JSON readers keep them.
func TestNewSeed(t *testing.T) {
	t.Parallel()
	seen := map[uint64]bool{}
	for range 1000 {
		seed := NewSeed()
		if seed == 0 || seed > MaxSeed || seen[seed] {
			t.Fatalf("seed %d", seed)
		}
		seen[seed] = true
	}
}

// TestCompare counts by hand what two tiny programs have in common.
func TestCompare(t *testing.T) {
	t.Parallel()
	code := []byte("0123456789abcdefghijklmnopqrstuv")
	gap := bytes.Repeat([]byte{0xcc}, 20)
	a := Layout{Start: 100, Code: append(bytes.Clone(code), gap...),
		Functions: []Function{{"a", 0}, {"b", 4}, {"c", 8}, {"only here", 12}, {"d", 16}, {"d", 20}}}
	b := Layout{Start: 200, Code: append(append(bytes.Clone(code[:20]), "............"...), gap...),
		Functions: []Function{{"d", 0}, {"d", 2}, {"b", 4}, {"c", 9}, {"a", 12}}}
	want := Difference{Functions: 5, SamePlace: 1, LongestRun: 2, Windows: 32, SameWindow: 5, Start: 100, OtherStart: 200}
	if got := Compare(a, b); got != want {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

// TestUnreadable: what is not such a program is refused by name.
func TestUnreadable(t *testing.T) {
	t.Parallel()
	text := filepath.Join(t.TempDir(), "notes")
	write(t, text, "not a Go binary")
	for _, path := range []string{text, filepath.Join(t.TempDir(), "nothing"), t.TempDir()} {
		if _, err := ReadLayout(path); err == nil || strings.Count(err.Error(), path) != 1 {
			t.Errorf("%s: %v", path, err)
		}
	}
}

// TestOpenSaysWhatIsMissing: whoever has no source or no Go is told what to do.
func TestOpenSaysWhatIsMissing(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	silent := func(string) {}
	_, err := Open(t.Context(), t.TempDir(), "small", silent)
	if err == nil || !strings.Contains(err.Error(), "git clone") {
		t.Error(err)
	}
	dir := module(t)
	write(t, filepath.Join(dir, "small", "main.go"), "package main\n\nfunc main() { undeclared() }\n")
	err = open(t, dir).Build(t.Context(), filepath.Join(dir, "out"), 1, nil)
	if err == nil || !strings.Contains(err.Error(), "undefined: undeclared") {
		t.Error(err)
	}
	write(t, filepath.Join(dir, "go.mod"), "module example.org/small\n\ngo 1.999\n")
	t.Setenv("GOTOOLCHAIN", "local")
	err = open(t, dir).Build(t.Context(), filepath.Join(dir, "out"), 1, nil)
	if err == nil || !strings.Contains(err.Error(), "a newer Go") {
		t.Error(err)
	}
	t.Setenv("PATH", "")
	if _, err := Open(t.Context(), module(t), "small", silent); err == nil || !strings.Contains(err.Error(), "go.dev/dl") {
		t.Error(err)
	}
	ended, end := context.WithCancel(t.Context())
	end()
	if _, err := Open(ended, module(t), "small", silent); err == nil {
		t.Error("it went on after its end")
	}
}
