package manual

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const module = "github.com/primebft/prime"

// importable are the packages that a Go block without a package clause may use.
var importable = []string{"context", "encoding/json", "errors", "fmt", "io", "log", "net/http", "os", "sync", "time",
	"log/slog", "maps", "strings", "unicode/utf8", module + "/api",
	module, module + "/admin", module + "/app", module + "/client", module + "/config", module + "/follow",
	module + "/receipt", module + "/manage", module + "/service", "crypto"}

// TestGoBlocksCompile builds the Go blocks of the README, the install page and docs/develop.
func TestGoBlocksCompile(t *testing.T) {
	if testing.Short() {
		t.Skip("runs the compiler")
	}
	t.Parallel()
	pages, err := filepath.Glob(filepath.Join(*pagesRoot, "docs", "develop", "*.md"))
	if err != nil {
		t.Fatal(err)
	}
	for i := range pages {
		pages[i], _ = filepath.Rel(*pagesRoot, pages[i])
	}
	clone, found := copySource(t), 0
	for i, page := range append(pages, "README.md", "docs/operate/install.md") {
		for _, b := range readBlocks(t, page) {
			if b.info != "go" {
				continue
			}
			found++
			if strings.Contains(b.text, "/internal/") {
				t.Errorf("%s:%d: imports an internal package, which readers cannot import", page, b.line)
			}
			if other := otherModule(b.text); other != "" {
				file := filepath.Join(t.TempDir(), "block.go")
				writeFile(t, file, b.text)
				runGo(t, filepath.Join(root, other), "build", "-o", os.DevNull, file)
				continue
			}
			dir, source := fmt.Sprint("page", i), fmt.Sprintf("//line %s:%d\n%s", page, b.line+1, b.text)
			if regexp.MustCompile(`(?m)^package `).MatchString(b.text) {
				dir += fmt.Sprint("line", b.line)
			} else {
				source = "package page\n" + importsFor(t, source) + source
			}
			writeFile(t, filepath.Join(clone, "blocks", dir, fmt.Sprintf("line%d.go", b.line)), source)
		}
	}
	if found < 8 {
		t.Errorf("only %d Go blocks found", found)
	}
	runGo(t, clone, "build", "./blocks/...")
}

// otherModule returns the directory of a module that can build source, or "" if the main module can.
func otherModule(source string) string {
	if strings.Contains(source, module+"/sqlite") {
		return "sqlite"
	}
	return ""
}

// TestTutorialCompiles vets each state of the tutorial's programs, also on systems where its script cannot run.
func TestTutorialCompiles(t *testing.T) {
	if testing.Short() {
		t.Skip("runs the compiler")
	}
	t.Parallel()
	clone, changed, states := copySource(t), false, 0
	for _, b := range tutorial(t) {
		if name, saved := b.savedAs(); saved {
			writeFile(t, filepath.Join(clone, "tutorial", name), b.text)
			changed = true
		} else if b.info == "go" {
			t.Errorf("%s:%d: the block names no file", b.page, b.line)
		} else if changed {
			runGo(t, clone, "vet", "./tutorial/...")
			changed = false
			states++
		}
	}
	if states < 3 {
		t.Errorf("only %d states of the programs found", states)
	}
}

// importsFor returns the import declarations that top-level declarations need.
func importsFor(t *testing.T, declarations string) (imports string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), "", "package page\n"+declarations, parser.SkipObjectResolution)
	if err != nil {
		t.Fatalf("a Go block must be a file or top-level declarations: %v", err)
	}
	used := map[string]bool{}
	for node := range ast.Preorder(file) {
		if selector, ok := node.(*ast.SelectorExpr); ok {
			if name, ok := selector.X.(*ast.Ident); ok {
				used[name.Name] = true
			}
		}
	}
	for _, p := range importable {
		if used[path.Base(p)] {
			imports += fmt.Sprintf("import %q\n", p)
		}
	}
	return imports
}

func writeFile(t *testing.T, name, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
}
