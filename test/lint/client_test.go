package lint

import (
	"go/ast"
	"slices"
	"testing"
)

// TestClientPartsAreGivenTheTime checks that the packages that decide for the Go client or for an operator's command,
// and the controller of admission, use no goroutines, clocks or I/O. The layers keep them from importing the client.
func TestClientPartsAreGivenTheTime(t *testing.T) {
	t.Parallel()
	parts := []string{"internal/rpc/limiter", "internal/rpc/numbering", "internal/rpc/router", "internal/rpc/outcome",
		"internal/ops/change"}
	for _, name := range []string{"assured", "controller", "held", "load", "overload", "trips", "window"} {
		parts = append(parts, "internal/rpc/admission/"+name+".go")
	}
	for _, s := range tree(t) {
		if s.test() || !within(s.path, parts...) {
			continue
		}
		_, others := s.imports()
		for _, o := range others {
			if within(o, "context", "io", "log", "net", "os") {
				t.Errorf("%s imports %s", s.path, o)
			}
		}
		for n := range ast.Preorder(s.file) {
			switch n := n.(type) {
			case *ast.GoStmt:
				t.Errorf("%s:%d: starts a goroutine", s.path, s.line(n.Pos()))
			case *ast.SelectorExpr:
				if lastName(n.X) == "time" && slices.Contains(clockwork, n.Sel.Name) {
					t.Errorf("%s:%d: reads a clock: time.%s", s.path, s.line(n.Pos()), n.Sel.Name)
				}
			}
		}
	}
}
