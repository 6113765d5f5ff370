package releases

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var notPublic = regexp.MustCompile(`/(internal|cmd|test|examples)(/|$)`)

// publicPackages returns the importable packages of a source tree, by import path.
func publicPackages(t *testing.T, source string) map[string]*types.Package {
	t.Helper()
	packages := importPackages(t, source, "./...")
	maps.Copy(packages, importPackages(t, filepath.Join(source, "sqlite"), "."))
	return packages
}

// importPackages returns the importable packages that match a pattern in the module of dir.
func importPackages(t *testing.T, dir, pattern string) map[string]*types.Package {
	t.Helper()
	list, err := buildCommand(dir, "go", "list", "-export", "-f",
		`{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}} {{.Export}}{{end}}`, pattern).Output()
	if err != nil {
		t.Fatalf("go list in %s: %v", dir, err)
	}
	files, packages := map[string]string{}, map[string]*types.Package{}
	from := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(files[path])
	})
	for line := range strings.Lines(string(list)) {
		if path, file, _ := strings.Cut(strings.TrimSpace(line), " "); !notPublic.MatchString(path) {
			files[path] = file
			if packages[path], err = from.Import(path); err != nil {
				t.Fatal(err)
			}
		}
	}
	return packages
}

// brokenNames lists the documented names that were removed or changed, each as "owner.Name: change". It follows types
// into internal packages.
func brokenNames(d documented, current map[string]*types.Package) []string {
	c := typeComparison{documented: d, seen: map[[2]*types.Named]bool{}}
	for old := range d.objects {
		var now types.Object
		if p := current[old.Pkg().Path()]; p != nil {
			now = p.Scope().Lookup(old.Name())
		}
		c.compareObjects(old.Pkg().Name(), old, now)
	}
	slices.Sort(c.changes)
	return slices.Compact(c.changes)
}

// typeComparison walks the types of two releases side by side.
type typeComparison struct {
	documented
	seen    map[[2]*types.Named]bool
	changes []string
}

func (c *typeComparison) report(owner, name, format string, args ...any) {
	c.changes = append(c.changes, owner+"."+name+": "+fmt.Sprintf(format, args...))
}

func (c *typeComparison) compareObjects(owner string, old, current types.Object) {
	switch bare := func(*types.Package) string { return "" }; {
	case current == nil:
		c.report(owner, old.Name(), "removed")
	case reflect.TypeOf(old) != reflect.TypeOf(current) || !c.matches(old.Type(), current.Type()):
		c.report(owner, old.Name(), "changed from %s to %s", types.ObjectString(old, bare),
			types.ObjectString(current, bare))
	case valueOf(old) != valueOf(current) && old.Name() != "NewestRules": // it rises by definition
		c.report(owner, old.Name(), "value changed from %s to %s", valueOf(old), valueOf(current))
	}
}

// valueOf returns the value of a constant, or "" for any other object.
func valueOf(o types.Object) string {
	if constant, ok := o.(*types.Const); ok {
		return constant.Val().ExactString()
	}
	return ""
}

// matches reports whether two types have the same shape, and compares the members of the module's types in them.
func (c *typeComparison) matches(old, current types.Type) bool {
	old, current = types.Unalias(old), types.Unalias(current)
	a, _ := old.(*types.Named)
	b, _ := current.(*types.Named)
	if a == nil || b == nil || a.Obj().Pkg() == nil || !strings.HasPrefix(a.Obj().Pkg().Path()+"/", module) {
		oldShape, oldParts := shapeOf(old)
		shape, parts := shapeOf(current)
		return oldShape == shape && slices.EqualFunc(oldParts, parts, c.matches)
	}
	if c.seen[[2]*types.Named{a, b}] {
		return true
	}
	c.seen[[2]*types.Named{a, b}] = true
	c.compareMembers(a, b)
	fields := fieldsByKey(b)
	for key, old := range fieldsByKey(a) {
		if c.keys[key] && (fields[key] == nil || !c.matches(old.Type(), fields[key].Type())) {
			c.report(a.Obj().Name(), key, "JSON field removed or changed")
		}
	}
	return c.matches(a.Underlying(), b.Underlying())
}

// compareMembers compares documented fields and methods. Programs implement interfaces, so all their methods count,
// and so do new ones.
func (c *typeComparison) compareMembers(old, current *types.Named) {
	owner, isInterface := old.Obj().Name(), types.IsInterface(old)
	find := func(t types.Type, addressable bool, name string) types.Object {
		found, _, _ := types.LookupFieldOrMethod(t, addressable, nil, name)
		return found
	}
	for _, m := range membersOf(old) {
		if m.Exported() && (isInterface || c.members[m.Name()]) {
			c.compareObjects(owner, m, find(current, find(old, false, m.Name()) == nil, m.Name()))
		}
	}
	if isInterface && !slices.ContainsFunc(membersOf(old), func(m types.Object) bool { return !m.Exported() }) {
		for _, m := range membersOf(current) {
			if find(old, false, m.Name()) == nil {
				c.report(owner, m.Name(), "added to an interface")
			}
		}
	}
}

// fieldsByKey returns the fields of a struct by the keys in their JSON tags.
func fieldsByKey(t types.Type) map[string]*types.Var {
	fields := map[string]*types.Var{}
	if s, ok := t.Underlying().(*types.Struct); ok {
		for i := range s.NumFields() {
			if key, _, _ := strings.Cut(reflect.StructTag(s.Tag(i)).Get("json"), ","); key != "" {
				fields[key] = s.Field(i)
			}
		}
	}
	return fields
}

func membersOf(t types.Type) (all []types.Object) {
	if s, ok := t.Underlying().(*types.Struct); ok {
		for f := range s.Fields() {
			all = append(all, f)
		}
	}
	if !types.IsInterface(t) {
		t = types.NewPointer(t)
	}
	for m := range types.NewMethodSet(t).Methods() {
		all = append(all, m.Obj())
	}
	return all
}

// shapeOf splits a type into the types that it is made of, and a description of the rest. It leaves out members.
func shapeOf(t types.Type) (shape string, parts []types.Type) {
	switch t := t.(type) {
	case *types.Basic:
		return fmt.Sprint(t.Kind()), nil
	case *types.Named:
		return fmt.Sprint(t.Obj().Pkg(), t.Obj().Name()), slices.Collect(t.TypeArgs().Types())
	case *types.Array:
		return fmt.Sprint("array ", t.Len()), []types.Type{t.Elem()}
	case *types.Signature:
		return fmt.Sprint("func ", t.Variadic()), []types.Type{t.Params(), t.Results()}
	case *types.Tuple:
		for v := range t.Variables() {
			parts = append(parts, v.Type())
		}
	case *types.Map:
		parts = []types.Type{t.Key(), t.Elem()}
	case interface{ Elem() types.Type }:
		parts = []types.Type{t.Elem()}
	}
	return fmt.Sprintf("%T", t), parts
}
