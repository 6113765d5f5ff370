package sim

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// To build a program takes longer than to find most bugs. So all bugs that change only bodies of functions are woven
// into one program (Untch, Offutt and Harrold: Mutation analysis using mutant schemata, 1993). A function begins with a
// call of its defective copy, which is made only if the variable bugVariable has that bug's name.

const bugVariable = "PRIME_BUG"

// source is a Go file.
type source struct {
	text  string
	file  *ast.File
	decls []ast.Decl // without the imports
}

func parseSource(t *testing.T, name, text string) *source {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return &source{text, file, slices.DeleteFunc(slices.Clone(file.Decls), func(d ast.Decl) bool {
		general, ok := d.(*ast.GenDecl)
		return ok && general.Tok == token.IMPORT
	})}
}

func (s *source) offset(p token.Pos) int            { return int(p - s.file.FileStart) }
func (s *source) between(from, to token.Pos) string { return s.text[s.offset(from):s.offset(to)] }
func (s *source) of(n ast.Node) string              { return s.between(n.Pos(), n.End()) }

// changedBodies is which declarations differ in another version of the file; false if more than bodies do.
func (s *source) changedBodies(other *source) (changed []int, only bool) {
	if len(s.decls) != len(other.decls) {
		return nil, false
	}
	for i, d := range s.decls {
		if s.of(d) == other.of(other.decls[i]) {
			continue
		}
		a, isFunc := d.(*ast.FuncDecl)
		b, staysFunc := other.decls[i].(*ast.FuncDecl)
		if !isFunc || !staysFunc || s.between(a.Pos(), a.Body.Pos()) != other.between(b.Pos(), b.Body.Pos()) {
			return nil, false
		}
		changed = append(changed, i)
	}
	return changed, true
}

// arguments passes parameters on. One without a name is not used, so any value will do.
func (s *source) arguments(fields *ast.FieldList) string {
	var list []string
	for _, f := range fields.List {
		dots, zero := "", "*new("+s.of(f.Type)+")"
		if _, variadic := f.Type.(*ast.Ellipsis); variadic {
			dots, zero = "...", "nil"
		}
		for i := range max(1, len(f.Names)) {
			if i < len(f.Names) && f.Names[i].Name != "_" {
				list = append(list, f.Names[i].Name+dots)
			} else {
				list = append(list, zero+dots)
			}
		}
	}
	return strings.Join(list, ", ")
}

// divert is the statement by which a function leaves its work to a copy of it.
func (s *source) divert(f *ast.FuncDecl, condition, copied string) string {
	if f.Recv != nil {
		copied = "(" + s.arguments(f.Recv) + ")." + copied
	}
	if f.Type.TypeParams != nil {
		copied += "[" + s.arguments(f.Type.TypeParams) + "]"
	}
	call := copied + "(" + s.arguments(f.Type.Params) + ")"
	if f.Type.Results == nil {
		return fmt.Sprintf("if %s { %s; return };", condition, call)
	}
	return fmt.Sprintf("if %s { return %s };", condition, call)
}

// wovenFile is a source with bugs in it. Its lines keep their numbers.
type wovenFile struct {
	*source
	inserts map[token.Pos]string
	imports map[string]bool
	copies  string
	bugs    []string
}

func newWovenFile(s *source) *wovenFile {
	w := &wovenFile{source: s, inserts: map[token.Pos]string{}, imports: map[string]bool{}}
	for _, spec := range s.file.Imports {
		w.imports[s.of(spec)] = true
	}
	return w
}

// add weaves in a version of the file that differs only in bodies.
func (w *wovenFile) add(bug string, defective *source) {
	changed, _ := w.changedBodies(defective)
	for _, i := range changed {
		f, d := w.decls[i].(*ast.FuncDecl), defective.decls[i].(*ast.FuncDecl)
		copied := "bug_" + bug + "_" + f.Name.Name
		w.inserts[f.Body.Lbrace+1] += w.divert(f, "bug_"+bug, copied)
		w.copies += "\n" + defective.between(d.Pos(), d.Name.Pos()) + copied + defective.between(d.Name.End(), d.End())
	}
	for _, spec := range defective.file.Imports {
		if text := defective.of(spec); !w.imports[text] {
			w.imports[text] = true
			w.inserts[w.file.Name.End()] += "; import " + text
		}
	}
	w.bugs = append(w.bugs, bug)
}

func (w *wovenFile) String() string {
	text := w.text + w.copies
	for _, p := range slices.Backward(slices.Sorted(maps.Keys(w.inserts))) {
		text = text[:w.offset(p)] + w.inserts[p] + text[w.offset(p):]
	}
	return text
}

// weave returns the texts of the files that have the bugs in them, by path, and which bugs these are.
func weave(t *testing.T, bugs []mutant) (texts map[string]string, woven map[string]bool) {
	t.Helper()
	files, woven := map[string]*wovenFile{}, map[string]bool{}
	for _, m := range bugs {
		defective, fits := map[string]*source{}, true
		for path, text := range plant(t, m) {
			if files[path] == nil {
				files[path] = newWovenFile(parseSource(t, path, readText(t, path)))
			}
			defective[path] = parseSource(t, m.name, text)
			_, only := files[path].changedBodies(defective[path])
			fits = fits && only
		}
		if woven[m.name] = fits; fits {
			for path, s := range defective {
				files[path].add(m.name, s)
			}
		}
	}
	texts = map[string]string{}
	for _, path := range slices.Sorted(maps.Keys(files)) {
		w, switches := files[path], filepath.Join(filepath.Dir(path), "planted_bugs.go")
		texts[path] = w.String()
		for _, bug := range w.bugs {
			if texts[switches] == "" {
				texts[switches] = "package " + w.file.Name.Name + "\n\nimport \"os\"\n\n"
			}
			line := fmt.Sprintf("var bug_%s = os.Getenv(%q) == %[1]q\n", bug, bugVariable)
			if !strings.Contains(texts[switches], line) {
				texts[switches] += line
			}
		}
	}
	return texts, woven
}

// TestWovenFunctions: each form of function hands everything to its copy, and what is more than a body is not woven.
func TestWovenFunctions(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ before, after, want string }{
		{"func f(a, _ int, b ...int) {}", "func f(a, _ int, b ...int) { g() }",
			"func f(a, _ int, b ...int) {if bug_x { bug_x_f(a, *new(int), b...); return };}\n" +
				"func bug_x_f(a, _ int, b ...int) { g() }"},
		{"func (*T) f() int { return 1 }", "func (*T) f() int { return 2 }",
			"func (*T) f() int {if bug_x { return (*new(*T)).bug_x_f() }; return 1 }\n" +
				"func (*T) bug_x_f() int { return 2 }"},
		{"func f[E any]() {}", "func f[E any]() { g() }",
			"func f[E any]() {if bug_x { bug_x_f[E](); return };}\nfunc bug_x_f[E any]() { g() }"},
		{"func f(a int) {}", "func f(a uint) {}", ""},
		{"const c = 1", "const c = 2", ""},
		{"func f() {}", "func f() {}; func g() {}", ""},
	} {
		const head = "package p\n"
		w, defective := newWovenFile(parseSource(t, "before", head+c.before)), parseSource(t, "after", head+c.after)
		got := ""
		if _, only := w.changedBodies(defective); only {
			w.add("x", defective)
			got = strings.TrimPrefix(w.String(), head)
		}
		if got != c.want {
			t.Errorf("%s\nbecomes %q, want %q", c.before, got, c.want)
		}
	}
}
