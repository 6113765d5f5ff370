package manual

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/server/node"
)

// TestAliasesListTheirFields checks the comments of aliases of internal types, for which go doc shows no fields.
func TestAliasesListTheirFields(t *testing.T) {
	t.Parallel()
	names, err := filepath.Glob(filepath.Join(root, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	fset := token.NewFileSet()
	var files []*ast.File
	for _, name := range names {
		file, err := parser.ParseFile(fset, name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	pkg, err := doc.NewFromFiles(fset, files, module)
	if err != nil {
		t.Fatal(err)
	}
	listed := map[string][]string{}
	for _, typ := range pkg.Types {
		for _, m := range regexp.MustCompile(`(?m)^\t(\w+) `).FindAllStringSubmatch(typ.Doc, -1) {
			listed[typ.Name] = append(listed[typ.Name], m[1])
		}
	}
	for _, value := range []any{prime.Drop{}, prime.Trouble{}, prime.Overloaded{}, prime.RecordsGone{},
		prime.CheckpointVotes{}} {
		typ := reflect.TypeOf(value)
		var want []string
		for field := range typ.Fields() {
			if field.IsExported() {
				want = append(want, field.Name)
			}
		}
		slices.Sort(want)
		if got := slices.Sorted(slices.Values(listed[typ.Name()])); !slices.Equal(got, want) {
			t.Errorf("the comment of prime.%s lists the fields %v, want %v", typ.Name(), got, want)
		}
	}
}

// TestStatusHasTheReplicasJSON compares the struct tags, which the conversion between the two types ignores.
func TestStatusHasTheReplicasJSON(t *testing.T) {
	t.Parallel()
	for want := range reflect.TypeFor[node.Status]().Fields() {
		if got, _ := reflect.TypeFor[prime.Status]().FieldByName(want.Name); got.Tag != want.Tag {
			t.Errorf("prime.Status.%s has the tag %s, want %s", want.Name, got.Tag, want.Tag)
		}
	}
}
