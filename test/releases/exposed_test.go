package releases

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// publicPackages returns the importable packages of a source tree, by import path.
func publicPackages(t *testing.T, source string) map[string]*types.Package {
	t.Helper()
	list, err := buildCommand(source, "go", "list", "-export", "-f",
		`{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}} {{.Export}}{{end}}`, "./...").Output()
	if err != nil {
		t.Fatalf("go list in %s: %v", source, err)
	}
	files, packages := map[string]string{}, map[string]*types.Package{}
	from := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(files[path])
	})
	for line := range strings.Lines(string(list)) {
		if path, file, _ := strings.Cut(strings.TrimSpace(line), " "); !strings.Contains(path, "/internal") {
			files[path] = file
			if packages[path], err = from.Import(path); err != nil {
				t.Fatal(err)
			}
		}
	}
	return packages
}

// exposedChanges lists the fields and methods that were removed or changed in any type that a program can reach from
// the public packages. That includes types of internal packages, which apidiff compares only by name.
func exposedChanges(old, current map[string]*types.Package) []string {
	c := typeComparison{seen: map[[2]*types.Named]bool{}}
	for path, p := range old {
		for _, name := range p.Scope().Names() {
			if token.IsExported(name) && current[path] != nil {
				c.compareObjects(p.Name(), p.Scope().Lookup(name), current[path].Scope().Lookup(name))
			}
		}
	}
	slices.Sort(c.changes)
	return slices.Compact(c.changes)
}

// typeComparison walks the types of two releases side by side.
type typeComparison struct {
	seen    map[[2]*types.Named]bool
	changes []string
}

func (c *typeComparison) compareObjects(owner string, old, current types.Object) {
	if current == nil {
		c.changes = append(c.changes, fmt.Sprintf("%s.%s: removed", owner, old.Name()))
	} else if !c.matches(old.Type(), current.Type()) {
		bare := func(*types.Package) string { return "" }
		c.changes = append(c.changes, fmt.Sprintf("%s.%s: changed from %s to %s", owner, old.Name(),
			types.TypeString(old.Type(), bare), types.TypeString(current.Type(), bare)))
	}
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
	for _, m := range membersOf(a) {
		if m.Exported() {
			found, _, _ := types.LookupFieldOrMethod(b, true, nil, m.Name())
			c.compareObjects(a.Obj().Name(), m, found)
		}
	}
	keys := jsonKeys(b)
	for field, key := range jsonKeys(a) {
		if keys[field] != key {
			c.changes = append(c.changes, fmt.Sprintf("%s.%s: JSON key changed from %q to %q", a.Obj().Name(), field,
				key, keys[field]))
		}
	}
	return c.matches(a.Underlying(), b.Underlying())
}

// jsonKeys returns the keys in a struct's JSON tags, by field name.
func jsonKeys(t types.Type) map[string]string {
	keys := map[string]string{}
	if s, ok := t.Underlying().(*types.Struct); ok {
		for i := range s.NumFields() {
			if key, _, _ := strings.Cut(reflect.StructTag(s.Tag(i)).Get("json"), ","); key != "" {
				keys[s.Field(i).Name()] = key
			}
		}
	}
	return keys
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
