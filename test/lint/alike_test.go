package lint

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"go/ast"
	"go/printer"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// alike is what all replicas of a cluster must compute alike, in every version of the program: by package, the names of
// functions, methods and constants. Names that a package has twice have the type of their receiver before them.
var alike = map[string][]string{
	"internal/core/order": {"Eligible", "quorumEntry", "Time", "raise", "accept", "maxKnown", "TimeOf", "timeIn",
		"clockOf", ".Extend", "State.Extend", "Reserved"},
	"internal/core/session": {"Execute", "look", "extend", "begin", "forget", "Used", "AppendState", "Parse", "parse",
		"apart", "Carry", "carry", "Remember", "shrink", "Near", "Far", "Most", "grace", "Ahead", "Grace", "old",
		"CarryRecent", "carried", "RememberRecent", "remembered", "age", "Left", "mostForgotten", "TooFarAhead"},
	"internal/core/viewchange": {"selection", "valid"},
	"internal/core/effect":     {"Append", "Link", "stateVersion", "firstVersion"},
	"internal/core": {"deliver", "take", "checkpoint", "overdue", "transfers.execute", "TransferPause", "Culprit",
		"follows", "fits", "ahead", "ViewWindow", "LaneWindow", "maxAhead", "next", "needsFreshTime", "NamedBytes",
		"newTransfers", "requested", "RequestPause"},
	"internal/crypto/erasure": {"New", "Cut", "Join", "Root", "shards"},
}

// TestComputedAlike asks whoever changes what replicas must compute alike for new rules: replicas of the version before
// take part in the same cluster, and what they executed cannot be executed otherwise. Comments do not count.
func TestComputedAlike(t *testing.T) {
	t.Parallel()
	found := map[string]string{}
	for _, s := range tree(t) {
		names, listed := alike[s.dir]
		if !listed || s.test() {
			continue
		}
		for _, d := range s.file.Decls {
			for name, node := range declares(d) {
				if slices.Contains(names, name) {
					found[s.dir+" "+name] = hashOf(t, node)
				}
			}
		}
	}
	for dir, names := range alike {
		for _, name := range names {
			if found[dir+" "+name] == "" {
				t.Errorf("%s has no %s any more: say in this test where that is computed now", dir, name)
			}
		}
	}
	var now strings.Builder
	for _, name := range slices.Sorted(maps.Keys(found)) {
		fmt.Fprintf(&now, "%s %s\n", name, found[name])
	}
	file := filepath.Join("testdata", "alike.txt")
	if *rewrite {
		if err := os.WriteFile(file, []byte(now.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	was, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(now.String()) {
		if !bytes.Contains(was, []byte(line)) {
			t.Errorf("%s is new or has changed. All replicas of a cluster must compute it alike, and some are of the version "+
				"before: leave it as it is, and give internal/engine/rules a new number with a second version of it. If it "+
				"computes the same as before, run go test ./test/lint -run TestComputedAlike -rewrite",
				line[:strings.LastIndexByte(line, ' ')])
		}
	}
}

// declares is what a declaration declares, by name; a method with the type of its receiver before it, too, and a
// function with a dot.
func declares(d ast.Decl) map[string]ast.Node {
	all := map[string]ast.Node{}
	switch d := d.(type) {
	case *ast.FuncDecl:
		all[d.Name.Name] = d
		if d.Recv != nil {
			of := d.Recv.List[0].Type
			if star, ok := of.(*ast.StarExpr); ok {
				of = star.X
			}
			all[lastName(of)+"."+d.Name.Name] = d
		} else {
			all["."+d.Name.Name] = d
		}
	case *ast.GenDecl:
		for _, spec := range d.Specs {
			if v, ok := spec.(*ast.ValueSpec); ok && d.Tok == token.CONST {
				all[v.Names[0].Name] = v
			}
		}
	}
	return all
}

// hashOf is a hash of code without its comments.
func hashOf(t *testing.T, node ast.Node) string {
	t.Helper()
	switch n := node.(type) {
	case *ast.FuncDecl:
		plain := *n
		plain.Doc = nil
		node = &plain
	case *ast.ValueSpec:
		plain := *n
		plain.Doc, plain.Comment = nil, nil
		node = &plain
	}
	var text bytes.Buffer
	if err := printer.Fprint(&text, token.NewFileSet(), node); err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(bytes.Join(bytes.Fields(text.Bytes()), []byte(" ")))
	return fmt.Sprintf("%x", sum[:4])
}
