package lint

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

const maxFields, maxCallbacks = 40, 4

// limited reports whether the limits apply to the package in a directory.
func limited(dir string) bool {
	return within(dir, "client", "internal/server", "internal/apply", "internal/sim/cluster", "internal/sim/cpu",
		"internal/sim/driver", "internal/sim/soak", "internal/sim/epochs", "internal/sim/latency")
}

// typeIndex has the declared types of the project, by package name and type name.
type typeIndex map[[2]string]ast.Expr

func indexTypes(sources []source) typeIndex {
	index := typeIndex{}
	for _, s := range sources {
		ast.Inspect(s.file, func(n ast.Node) bool {
			if spec, ok := n.(*ast.TypeSpec); ok && !s.test() {
				// Package names are not unique. Those with limits take precedence.
				if key := [2]string{s.file.Name.Name, spec.Name.Name}; index[key] == nil || limited(s.dir) {
					index[key] = spec.Type
				}
			}
			return true
		})
	}
	return index
}

// element follows names, pointers, slices, maps and atomic pointers to a type literal, and returns it with its package.
func (x typeIndex) element(pkg string, e ast.Expr) (string, ast.Expr) {
	switch e := e.(type) {
	case *ast.Ident:
		return x.element(pkg, x[[2]string{pkg, e.Name}])
	case *ast.SelectorExpr:
		return x.element(lastName(e.X), e.Sel)
	case *ast.StarExpr:
		return x.element(pkg, e.X)
	case *ast.ArrayType:
		return x.element(pkg, e.Elt)
	case *ast.MapType:
		return x.element(pkg, e.Value)
	case *ast.IndexExpr:
		if types.ExprString(e.X) == "atomic.Pointer" {
			return x.element(pkg, e.Index)
		}
	}
	return pkg, e
}

// measure counts the fields and callbacks of a struct, with those of embedded and anonymous structs. Fields with a JSON
// name belong to a report, and are not counted.
func (x typeIndex) measure(pkg string, s *ast.StructType) (fields, callbacks int) {
	for _, f := range s.Fields.List {
		n, c := 1, 0
		owner, element := x.element(pkg, f.Type)
		switch element := element.(type) {
		case *ast.FuncType:
			c = 1
		case *ast.StructType:
			if len(f.Names) == 0 || f.Type == element {
				n, c = x.measure(owner, element)
			}
		}
		if f.Tag == nil || !strings.Contains(f.Tag.Value, `json:"`) {
			fields, callbacks = fields+n*max(1, len(f.Names)), callbacks+c*max(1, len(f.Names))
		}
	}
	return fields, callbacks
}

// isNode reports whether n is the type *node.Node.
func isNode(s source, n ast.Node) bool {
	star, ok := n.(*ast.StarExpr)
	return ok && (types.ExprString(star.X) == "node.Node" ||
		s.file.Name.Name == "node" && types.ExprString(star.X) == "Node")
}

// leaksOfNode returns the places at which a method of Node hands out its receiver: as a value, which may become an
// interface; as a method value; or in a closure that it stores in a field.
func leaksOfNode(f *ast.FuncDecl, methods map[string]bool) (leaks []token.Pos) {
	ast.PreorderStack(f.Body, nil, func(n ast.Node, stack []ast.Node) bool {
		if id, ok := n.(*ast.Ident); !ok || len(f.Recv.List[0].Names) == 0 || id.Name != f.Recv.List[0].Names[0].Name {
			return true
		}
		selector, selected := stack[len(stack)-1].(*ast.SelectorExpr)
		call, called := stack[len(stack)-2].(*ast.CallExpr)
		leaked := !selected || methods[selector.Sel.Name] && (!called || call.Fun != selector)
		for i, outer := range stack {
			if _, closure := outer.(*ast.FuncLit); closure {
				_, keyed := stack[i-1].(*ast.KeyValueExpr)
				assign, assigned := stack[i-1].(*ast.AssignStmt)
				leaked = leaked || keyed || assigned && assign.Tok == token.ASSIGN
			}
		}
		if leaked {
			leaks = append(leaks, n.Pos())
		}
		return true
	})
	return leaks
}

// checkServerTypes returns the violations of the rules of TestServerTypes.
func checkServerTypes(sources []source) (found []string) {
	index, methods := indexTypes(sources), map[string]bool{}
	sources = slices.DeleteFunc(sources, func(s source) bool { return s.test() || !limited(s.dir) })
	for _, s := range sources {
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv != nil && isNode(s, f.Recv.List[0].Type) {
				methods[f.Name.Name] = true
			}
		}
	}
	for _, s := range sources {
		report := func(p token.Pos, what string) {
			found = append(found, fmt.Sprintf("%s:%d: %s", s.path, s.line(p), what))
		}
		allowed := map[ast.Node]bool{} // receivers and results
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.StructType:
				if fields, callbacks := index.measure(s.file.Name.Name, n); fields > maxFields || callbacks > maxCallbacks {
					report(n.Pos(), fmt.Sprintf("%d fields and %d callbacks: at most %d and %d", fields, callbacks, maxFields,
						maxCallbacks))
				}
			case *ast.FuncDecl:
				allowed[n.Recv], allowed[n.Type.Results] = true, true
				if n.Recv != nil && isNode(s, n.Recv.List[0].Type) {
					for _, p := range leaksOfNode(n, methods) {
						report(p, "hands out the whole node: pass only the part that is needed")
					}
				}
			}
			if isNode(s, n) && s.dir != "internal/server/replica" {
				report(n.Pos(), "refers to the whole node, which only package replica may do")
			}
			return !allowed[n]
		})
	}
	return found
}

// TestServerTypes: apart from status reports, no type in the limited packages has more than 40 fields or
// four callbacks, and no part holds a pointer back to the whole node.
func TestServerTypes(t *testing.T) {
	t.Parallel()
	for _, violation := range checkServerTypes(tree(t)) {
		t.Error(violation)
	}
	for _, planted := range []string{
		"type a struct{ b; x int }; type b struct{" + strings.Repeat("_ int;", maxFields) + "}",
		"type f func(); type a struct{ b, c func(); d f; e []f; g atomic.Pointer[func()] }",
		"type part struct{ node *Node }",
		"func newPart(n *Node) {}",
		"func (n *Node) open() { newPart(n) }",
		"func (n *Node) open() { newPart(n.open) }",
		"func (n *Node) open() { n.part = part{open: func() { n.open() }} }",
		"func (n *Node) open() { n.part.open = func() { n.open() } }",
	} {
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, "planted.go", "package node;"+planted, 0)
		if err != nil {
			t.Fatal(err)
		}
		if found := checkServerTypes([]source{{dir: "internal/server/node", file: file, fset: fset}}); len(found) != 1 {
			t.Errorf("%s: found %q, want one violation", planted, found)
		}
	}
}
