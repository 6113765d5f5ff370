package lint

import (
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"slices"
	"strings"
	"testing"
)

// standardConstants declares the parts of the standard library from which limits are computed.
var standardConstants = map[string]string{
	"time": `package time; type Duration int64
		const Microsecond, Millisecond, Second, Minute, Hour Duration = 1e3, 1e6, 1e9, 60e9, 3600e9`,
	"crypto/sha256": fmt.Sprintf("package sha256; const Size = %d", sha256.Size),
	"crypto/ed25519": fmt.Sprintf("package ed25519; const PublicKeySize, SignatureSize = %d, %d",
		ed25519.PublicKeySize, ed25519.SignatureSize),
}

// constants evaluates the project's constants without compiling: it type-checks only constant and type declarations,
// and only in the packages that a lookup needs. Tests and frozen cores are left out.
type constants struct {
	fset    *token.FileSet
	texts   map[string][]string       // the declarations of each file, by import path
	paths   map[string][]string       // import paths, by package name
	checked map[string]*types.Package // by import path
}

func projectConstants(t *testing.T) *constants {
	t.Helper()
	c := &constants{token.NewFileSet(), map[string][]string{}, map[string][]string{}, map[string]*types.Package{}}
	for pkg, text := range standardConstants {
		c.texts[pkg] = []string{text}
	}
	sources := tree(t)
	slices.SortFunc(sources, func(a, b source) int { return strings.Compare(a.path, b.path) })
	for _, s := range sources {
		if s.test() || frozenCore.MatchString(s.path) {
			continue
		}
		name, pkg := s.file.Name.Name, path.Join(module, s.dir)
		if c.texts[pkg] == nil {
			c.paths[name] = append(c.paths[name], pkg)
		}
		text := "package " + name
		for _, d := range s.file.Decls {
			if d, ok := d.(*ast.GenDecl); ok && d.Tok != token.VAR {
				text += "\n" + string(s.text[d.Pos()-s.file.FileStart:d.End()-s.file.FileStart])
			}
		}
		c.texts[pkg] = append(c.texts[pkg], text)
	}
	return c
}

// Import implements types.Importer.
func (c *constants) Import(pkg string) (*types.Package, error) {
	if p := c.checked[pkg]; p != nil {
		return p, nil
	}
	if c.texts[pkg] == nil {
		return nil, fmt.Errorf("%s is not in the project", pkg)
	}
	var syntax []*ast.File
	for _, text := range c.texts[pkg] {
		file, err := parser.ParseFile(c.fset, pkg, text, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		syntax = append(syntax, file)
	}
	// Missing imports cause errors. A constant that depends on one has an unknown value.
	config := types.Config{Importer: c, IgnoreFuncBodies: true, Error: func(error) {}}
	c.checked[pkg], _ = config.Check(pkg, c.fset, syntax, nil)
	return c.checked[pkg], nil
}

// lookup returns the constant package.Name.
func (c *constants) lookup(qualified string) (*types.Const, error) {
	pkgName, name, _ := strings.Cut(qualified, ".")
	var found []*types.Const
	for _, pkg := range c.paths[pkgName] {
		p, err := c.Import(pkg)
		if err != nil {
			return nil, err
		}
		if k, ok := p.Scope().Lookup(name).(*types.Const); ok {
			found = append(found, k)
		}
	}
	if len(found) != 1 {
		return nil, fmt.Errorf("%d constants have this name, want 1", len(found))
	}
	return found[0], nil
}

// declaredConstants are the constants of the project, as package.Name.
func declaredConstants(t *testing.T) map[string]bool {
	t.Helper()
	constants := map[string]bool{}
	for _, s := range tree(t) {
		for _, d := range s.file.Decls {
			if d, ok := d.(*ast.GenDecl); ok && d.Tok == token.CONST {
				for _, spec := range d.Specs {
					for _, name := range spec.(*ast.ValueSpec).Names {
						constants[s.file.Name.Name+"."+name.Name] = true
					}
				}
			}
		}
	}
	return constants
}
