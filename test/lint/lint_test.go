package lint

import (
	"bytes"
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestSizes: a file that needs more than 500 lines, or a function that needs more than 70, does more than one thing.
func TestSizes(t *testing.T) {
	t.Parallel()
	for _, s := range tree(t) {
		if lines := bytes.Count(s.text, []byte("\n")); lines > 500 {
			t.Errorf("%s has %d lines: at most 500", s.path, lines)
		}
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Body != nil {
				if lines := s.line(f.End()) - s.line(f.Pos()) + 1; lines > 70 {
					t.Errorf("%s:%d: %s has %d lines: at most 70", s.path, s.line(f.Pos()), f.Name.Name, lines)
				}
			}
		}
	}
}

// clockwork lists the functions of package time that read the clock or wait.
var clockwork = []string{"Now", "Since", "Until", "After", "AfterFunc", "Sleep", "NewTimer", "NewTicker", "Tick"}

// TestCoreIsDeterministic: nothing in the core may make two runs of one input differ, or wait for the world.
func TestCoreIsDeterministic(t *testing.T) {
	t.Parallel()
	banned := []string{"sync", "sync/atomic", "os", "net", "log", "log/slog", "math/rand", "crypto/rand", "context", "runtime", "math"}
	for _, s := range tree(t) {
		if s.test() || !strings.HasPrefix(s.dir, "internal/core") && s.dir != "internal/engine/host" &&
			s.dir != "internal/engine/membership" && s.dir != "internal/engine/keeper" {
			continue
		}
		_, others := s.imports()
		for _, o := range others {
			if slices.Contains(banned, o) {
				t.Errorf("%s imports %s", s.path, o)
			}
		}
		maps := mapNames(s.file)
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				t.Errorf("%s:%d: starts a goroutine", s.path, s.line(n.Pos()))
			case *ast.ChanType:
				t.Errorf("%s:%d: has a channel", s.path, s.line(n.Pos()))
			case *ast.SelectorExpr:
				if x, ok := n.X.(*ast.Ident); ok && x.Name == "time" && slices.Contains(clockwork, n.Sel.Name) {
					t.Errorf("%s:%d: reads a clock: time.%s", s.path, s.line(n.Pos()), n.Sel.Name)
				}
			case *ast.Ident:
				if n.Name == "float64" || n.Name == "float32" {
					t.Errorf("%s:%d: computes with %s", s.path, s.line(n.Pos()), n.Name)
				}
			case *ast.RangeStmt:
				if name := lastName(n.X); maps[name] {
					t.Errorf("%s:%d: ranges over the map %s, whose order is random", s.path, s.line(n.Pos()), name)
				}
			}
			return true
		})
		for _, d := range s.file.Decls {
			g, ok := d.(*ast.GenDecl)
			if !ok || g.Tok != token.VAR {
				continue
			}
			for _, spec := range g.Specs {
				if name := spec.(*ast.ValueSpec).Names[0].Name; name != "_" && name != "Tick" {
					t.Errorf("%s:%d: package variable %s: many replicas share a process", s.path, s.line(g.Pos()), name)
				}
			}
		}
	}
}

// mapNames are the fields and variables of a file that are declared as maps.
func mapNames(f *ast.File) map[string]bool {
	names := map[string]bool{}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Field:
			if _, ok := n.Type.(*ast.MapType); ok {
				for _, name := range n.Names {
					names[name.Name] = true
				}
			}
		case *ast.ValueSpec:
			if _, ok := n.Type.(*ast.MapType); ok {
				for _, name := range n.Names {
					names[name.Name] = true
				}
			}
		}
		return true
	})
	return names
}

func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}

// TestPackages: every package says what it is for, and none is a drawer.
func TestPackages(t *testing.T) {
	t.Parallel()
	described := map[string]bool{}
	for _, s := range tree(t) {
		if slices.Contains([]string{"util", "utils", "common", "helpers", "misc"}, s.file.Name.Name) {
			t.Errorf("%s: package %s says nothing of what is in it", s.path, s.file.Name.Name)
		}
		if !s.test() {
			described[s.dir] = described[s.dir] || s.file.Doc != nil
		}
	}
	for dir, ok := range described {
		if !ok {
			t.Errorf("%s has no package comment", dir)
		}
	}
}

// TestWords: what must not be in the project. The patterns are in pieces so that this file passes.
func TestWords(t *testing.T) {
	t.Parallel()
	sleep := regexp.MustCompile(`time\.` + `Sleep\(`)
	later := regexp.MustCompile(`\b(TO` + `DO|FIX` + `ME|X` + `XX)\b`)
	places := regexp.MustCompile(`(^|[\s"'(=])/(wo` + `rk|ro` + `ot|ho` + `me)/[a-z]`)
	for path, text := range files(t, ".go", ".md", ".txt", ".toml", ".py", ".yml", ".mk", "Makefile", ".ci/run") {
		for number, line := range bytes.Split(text, []byte("\n")) {
			switch {
			case strings.HasSuffix(path, "_test.go") && sleep.Match(line):
				t.Errorf("%s:%d: sleeps: a test waits on a condition", path, number+1)
			case later.Match(line):
				t.Errorf("%s:%d: leaves work for later: use an issue", path, number+1)
			case places.Match(line):
				t.Errorf("%s:%d: names a place of one machine", path, number+1)
			}
		}
	}
}
