package manual

import (
	"flag"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
)

var root = filepath.Join("..", "..")

var pagesRoot = flag.String("pages", root, "read the README and docs from this `directory`, such as that of a release")

// block is a fenced code block.
type block struct {
	page    string // relative to the root of the repository
	info    string // the text after the opening fence
	section string // the last heading of level two before it
	line    int    // of the opening fence
	text    string
}

// savedAs returns the file into which the reader saves a Go block, if the block names one.
func (b block) savedAs() (name string, saved bool) {
	first, _, _ := strings.Cut(b.text, "\n")
	name, saved = strings.CutPrefix(first, "// Save as ")
	return name, saved && b.info == "go"
}

// tutorial returns the blocks of the tutorial's pages, which a reader follows in one shell.
func tutorial(t *testing.T) []block {
	t.Helper()
	return append(readBlocks(t, "docs/tutorial.md"), readBlocks(t, "docs/tutorial-upgrade.md")...)
}

// readBlocks returns the code blocks of a page, whose path is relative to the root of the repository.
func readBlocks(t *testing.T, page string) (blocks []block) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(*pagesRoot, page))
	if err != nil {
		t.Fatal(err)
	}
	var open *block
	var section, indent string
	for i, line := range strings.Split(string(text), "\n") {
		info, fence := strings.CutPrefix(strings.TrimSpace(line), "```")
		switch {
		case fence && open == nil:
			indent, _, _ = strings.Cut(line, "```")
			open = &block{page: page, info: info, section: section, line: i + 1}
		case fence:
			blocks, open = append(blocks, *open), nil
		case open != nil:
			open.text += strings.TrimPrefix(line, indent) + "\n"
		case strings.HasPrefix(line, "## "):
			section = line
		}
	}
	if open != nil {
		t.Fatalf("%s:%d: the code block is not closed", page, open.line)
	}
	return blocks
}

// copySource copies the files that a build needs into a temporary directory, and returns that directory.
func copySource(t *testing.T) string {
	t.Helper()
	clone := filepath.Join(t.TempDir(), "prime")
	// The last three exist in the clone of a reader who is following the manual.
	skipped := []string{"bin", "dist", "docs", "test", "cluster", "demo", "tutorial"}
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, _ := filepath.Rel(root, path)
		switch {
		case d.IsDir() && (slices.Contains(skipped, rel) || d.Name() == ".git" || d.Name() == "testdata"):
			return filepath.SkipDir
		case d.IsDir():
			return os.MkdirAll(filepath.Join(clone, rel), 0o755)
		case !d.Type().IsRegular() || rel == ".git" || strings.HasSuffix(rel, "_test.go"):
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(clone, rel), text, 0o644)
	})
	if err != nil {
		t.Fatal(err)
	}
	return clone
}

// goEnv is the environment for the go command. With -trimpath, all copies of the source share the build cache.
func goEnv() []string {
	return append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS="+os.Getenv("GOFLAGS")+" -trimpath -buildvcs=false")
}

func runGo(t *testing.T, dir string, args ...string) {
	t.Helper()
	c := exec.Command("go", args...)
	c.Dir, c.Env = dir, goEnv()
	proctest.Run(t, c).Must()
}

// missingLine returns the first line of want that got lacks, or "" if got has all of them in order.
func missingLine(got, want string) string {
	lines := strings.Split(got, "\n")
	for line := range strings.SplitSeq(strings.TrimSpace(want), "\n") {
		pattern := strings.ReplaceAll(regexp.QuoteMeta(strings.TrimSpace(line)), `\.\.\.`, ".+")
		at := slices.IndexFunc(lines, regexp.MustCompile(`^\s*`+pattern+`\s*$`).MatchString)
		if at < 0 {
			return line
		}
		lines = lines[at+1:]
	}
	return ""
}

func TestMissingLine(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ got, want, missing string }{
		{"a\nlog line\nb\n", "a\nb\n", ""},
		{"b\na\n", "a\nb\n", "b"},
		{"not OK\n", "OK\n", "OK"},
		{"leader r2\n", "leader r...\n", ""},
		{"leader r\n", "leader r...\n", "leader r..."},
		{"121\n", "1.1\n", "1.1"},
	} {
		if missing := missingLine(c.got, c.want); missing != c.missing {
			t.Errorf("missingLine(%q, %q) = %q, want %q", c.got, c.want, missing, c.missing)
		}
	}
}
