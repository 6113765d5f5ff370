package releases

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

// TestAPI: the Go names that the user pages of the latest release show still exist, and have the same types.
//
//make:test-programs
func TestAPI(t *testing.T) {
	old := latest.source(t)
	d := documentedIn(userPages(t, os.DirFS(old)), publicPackages(t, old))
	t.Logf("%d declarations are documented", len(d.objects))
	if len(d.objects) < 100 {
		t.Fatal("too few documented names found")
	}
	changelog, err := os.ReadFile(filepath.Join(root, "CHANGELOG.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, change := range brokenNames(d, publicPackages(t, root)) {
		if !announced(change, string(changelog)) {
			t.Errorf("documented programs may not compile any more: %s", change)
		}
	}
}

var removal = regexp.MustCompile("(?m)^- `([\\w.]+)` is removed\\. \\S")

// announced reports whether a change is a removal for which the changelog's newest release has an upgrade step.
func announced(change, changelog string) bool {
	for _, row := range removal.FindAllStringSubmatch(newestRelease(changelog), -1) {
		if change == row[1]+": removed" {
			return true
		}
	}
	return false
}

// newestRelease returns the first section of a changelog.
func newestRelease(changelog string) string {
	_, releases, _ := strings.Cut(changelog, "\n## ")
	newest, _, _ := strings.Cut(releases, "\n## ")
	return newest
}

func TestAnnouncedRemovals(t *testing.T) {
	t.Parallel()
	const changelog = "\n## 2\n- `p.A` is removed. Use B.\n- `p.B` is new. Use it.\n- `p.D` is removed.\n" +
		"\n## 1\n- `p.C` is removed. Use B.\n"
	for change, want := range map[string]bool{"p.A: removed": true, "p.A: changed": false, "q.A: removed": false,
		"p.B: removed": false, "p.C: removed": false, "p.D: removed": false} {
		if got := announced(change, changelog); got != want {
			t.Errorf("announced(%q) = %v", change, got)
		}
	}
}

// TestDocumentedProgramsCompile builds the Go blocks of the latest release's manual against the current packages.
//
//make:test-programs
func TestDocumentedProgramsCompile(t *testing.T) {
	out, err := buildCommand(root, "go", "test", "-vet=off", "-count=1", "-v", "./test/manual",
		"-run", "^(TestGoBlocksCompile|TestTutorialCompiles)$", "-pages", latest.source(t)).CombinedOutput()
	if err != nil || strings.Count(string(out), "--- PASS") != 2 {
		t.Fatalf("%v\n%s", err, out)
	}
}

const exampleAPI = `package store
const Limit, Spare = 1, 2
var ErrFull error
type Options struct { Dir string; Retries int; Size int "json:\"size\""; Age int "json:\"age\"" }
type Hook interface { Before(int); After() }
type Unused interface { Before(bool) }
type DB struct{}
func Open(Options, Hook) *DB { return nil }
func (DB) Get(key string) {}
func (*DB) Compact(int) {}
type Cursor struct{}
func (Cursor) Get(n int) {}
func Debug(int) {}`

var examplePages = fstest.MapFS{
	"README.md": {Data: []byte("```go\ndb := store.Open(store.Options{Dir: `x`}, nil) // not store.Debug\n" +
		"db.Get(key)\n```\nCompact and Retries are not code.")},
	"docs/develop/go.md":      {Data: []byte("`ErrFull` means that `size` exceeds `store.Limit`.")},
	"docs/internals/lab.md":   {Data: []byte("`store.Debug`")},
	"docs/adr/0040-resets.md": {Data: []byte("`store.Spare`")},
	"CHANGELOG.md":            {Data: []byte("`store.Cursor`")},
}

// TestAPICheck edits a small package, and expects a report only for the names that its pages show.
func TestAPICheck(t *testing.T) {
	t.Parallel()
	d := documentedIn(userPages(t, examplePages), examplePackage(t, exampleAPI))
	for _, c := range []struct{ from, to, want string }{
		{"func Open", "func open", "store.Open: removed"},
		{"Options, Hook)", "Options, Hook, int)", "store.Open: changed"},
		{"ErrFull", "ErrNoSpace", "store.ErrFull: removed"},
		{"1, 2", "3, 2", "store.Limit: value changed"},
		{"const Limit", "var Limit", "store.Limit: changed"},
		{"Dir string;", "", "Options.Dir: removed"},
		{"Dir string", "Dir []byte", "Options.Dir: changed"},
		{`\"size`, `\"bytes`, "Options.size: JSON field"},
		{"Size int", "Size string", "Options.size: JSON field"},
		{"(DB) Get", "(DB) Read", "DB.Get: removed"},
		{"(DB) Get", "(*DB) Get", "DB.Get: removed"},
		{"key string", "key int", "DB.Get: changed"},
		{"; After()", "", "Hook.After: removed"},
		{"Before(int)", "Before(uint)", "Hook.Before: changed"},
		{"After()", "After(); Close()", "Hook.Close: added"},

		{"func Debug(int) {}", "", ""},
		{"Debug(int)", "Debug()", ""},
		{"1, 2", "1, 3", ""},
		{"Retries int;", "", ""},
		{"Retries int", "Retries uint; New bool", ""},
		{"Size int", "Bytes int", ""},
		{`\"age`, `\"years`, ""},
		{"Compact(int)", "Compact()", ""},
		{"Compact", "Shrink", ""},
		{"Get(n int)", "Next()", ""},
		{"Before(bool)", "Before(); Close()", ""},
		{"key string", "name string", ""},
	} {
		if !strings.Contains(exampleAPI, c.from) {
			t.Fatalf("the package lacks %q", c.from)
		}
		got := brokenNames(d, examplePackage(t, strings.Replace(exampleAPI, c.from, c.to, 1)))
		if len(got) != min(len(c.want), 1) || len(got) == 1 && !strings.HasPrefix(got[0], c.want) {
			t.Errorf("%q to %q: got %q, want %q", c.from, c.to, got, c.want)
		}
	}
	if got := brokenNames(d, nil); len(got) != 4 {
		t.Errorf("without the package: got %q, want its four documented declarations", got)
	}
}

func examplePackage(t *testing.T, source string) map[string]*types.Package {
	t.Helper()
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "store.go", source, 0)
	if err != nil {
		t.Fatal(err)
	}
	p, err := new(types.Config).Check(module+"store", files, []*ast.File{file}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return map[string]*types.Package{p.Path(): p}
}
