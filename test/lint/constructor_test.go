package lint

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

// builders lists each way to build a replica or a part that replicas must have alike, and the files that
// use it, once each. Tests are free.
var builders = map[string][]string{
	"call assemble":    {"internal/engine/host/assemble.go"},
	"literal Host":     {"internal/engine/host/host.go"},
	"literal assembly": {"internal/engine/host/assemble.go"},
	"literal Shared":   {"internal/engine/host/shared.go"},
	"method NewHost": {"internal/engine/host/assemble.go", "internal/engine/host/assemble.go", // NewCore; a dry replay
		"internal/server/node/open.go",
		"internal/sim/driver/driver.go"},
	"call core.New":         {"internal/engine/rules/rules.go"},
	"literal core.Config":   {"internal/engine/host/assemble.go"},
	"literal wire.Limits":   {"internal/engine/host/shared.go"},
	"call sign.NewVerifier": {"internal/engine/host/shared.go"},
}

// TestOneConstructor: the daemon and the simulator each build a host in one place, with the same constructor, and no
// other code derives a core's configuration or the wire limits. Only the simulator scales constants.
func TestOneConstructor(t *testing.T) {
	t.Parallel()
	found := map[string][]string{}
	for _, s := range tree(t) {
		if s.test() {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch use := builderUse(s, n); {
			case builders[use] != nil:
				found[use] = append(found[use], s.path)
			case use == "literal host.Host", use == "literal host.Shared",
				use == "method Scaled" && s.dir != "internal/sim/driver":
				t.Errorf("%s:%d: %s: use host.NewShared and Shared.NewHost", s.path, s.line(n.Pos()), use)
			}
			return true
		})
	}
	for use, want := range builders {
		if got := slices.Sorted(slices.Values(found[use])); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			t.Errorf("%s is in %v, want once each in %v: build replicas with host.NewShared and Shared.NewHost",
				use, got, want)
		}
	}
}

// builderUse describes a call or a composite literal in the form of the keys of builders; empty for other nodes.
func builderUse(s source, n ast.Node) string {
	var kind string
	var name ast.Expr
	switch n := n.(type) {
	case *ast.CallExpr:
		kind, name = "call ", n.Fun
	case *ast.CompositeLit:
		kind, name = "literal ", n.Type
	}
	switch name := name.(type) {
	case *ast.Ident:
		if s.dir == "internal/engine/host" {
			return kind + name.Name
		}
	case *ast.SelectorExpr:
		if name.Sel.Name == "NewHost" || name.Sel.Name == "Scaled" {
			return "method " + name.Sel.Name
		}
		if x, ok := name.X.(*ast.Ident); ok {
			return kind + importedAs(s, x.Name) + "." + name.Sel.Name
		}
	}
	return ""
}

// importedAs returns the name of the package that a file imports under a name, so that an alias hides nothing.
func importedAs(s source, name string) string {
	for _, i := range s.file.Imports {
		if path := strings.Trim(i.Path.Value, `"`); i.Name != nil && i.Name.Name == name {
			if strings.Contains(path, "/internal/compat/release") {
				return "frozen"
			}
			return path[strings.LastIndexByte(path, '/')+1:]
		}
	}
	return name
}
