package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// workspace is a folder with the copies, and a go.mod that is ours and has them, too.
type workspace struct {
	dir     string
	modfile string // the go command's flag for it
}

func goCommand(ctx context.Context, args ...string) ([]byte, error) {
	var complaints bytes.Buffer
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Stderr = &complaints
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("go %s: %w\n%s%s", strings.Join(args, " "), err, out, &complaints)
	}
	return out, err
}

func prepare(ctx context.Context, dir string) (*workspace, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	w := &workspace{dir, "-modfile=" + filepath.Join(dir, "go.mod")}
	err = errors.Join(os.MkdirAll(filepath.Join(dir, "bin"), 0o755), os.MkdirAll(filepath.Join(dir, "output"), 0o755),
		copyFile(filepath.Join(dir, "go.mod"), "go.mod"), copyFile(filepath.Join(dir, "go.sum"), "go.sum"))
	for _, m := range []module{etcd, kubernetes} {
		if err == nil {
			err = w.fetch(ctx, m)
		}
	}
	return w, err
}

func copyFile(to, from string) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, text, 0o644)
}

// fetch copies a module, and puts our adapters into the copy.
func (w *workspace) fetch(ctx context.Context, m module) error {
	versioned, to := m.path+"@"+m.version, filepath.Join(w.dir, m.name)
	out, err := goCommand(ctx, "mod", "download", w.modfile, "-json", versioned)
	var cached struct{ Dir string }
	if err != nil {
		return err
	}
	if err := errors.Join(json.Unmarshal(out, &cached), os.RemoveAll(to)); err != nil {
		return err
	}
	if err := os.CopyFS(to, os.DirFS(cached.Dir)); err != nil {
		return err
	}
	if _, err := goCommand(ctx, "mod", "edit", w.modfile, "-require", versioned, "-replace", m.path+"="+to); err != nil {
		return err
	}
	adapters := filepath.Join(testdata, m.name)
	return fs.WalkDir(os.DirFS(adapters), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		return adapt(filepath.Dir(filepath.Join(to, name)), filepath.Join(adapters, name))
	})
}

// adapt copies an adapter into a package. The package's functions with the same names are called _ from then on: nobody
// can call them, and what they import is still used.
func adapt(dir, adapter string) error {
	_, ours, err := functions(adapter)
	if err != nil {
		return err
	}
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		return err
	}
	for _, file := range files {
		text, theirs, err := functions(file)
		if err != nil {
			return err
		}
		for _, f := range slices.Backward(theirs) {
			if slices.ContainsFunc(ours, func(own function) bool { return own.name == f.name }) {
				text = slices.Replace(text, f.from, f.to, '_')
			}
		}
		if err := os.WriteFile(file, text, 0o644); err != nil {
			return err
		}
	}
	return copyFile(filepath.Join(dir, filepath.Base(adapter)), adapter)
}

// function is a declaration of one.
type function struct {
	name     string // with the type of its receiver
	from, to int    // where its own name is in the file
}

func functions(file string) (text []byte, all []function, err error) {
	if text, err = os.ReadFile(file); err != nil {
		return nil, nil, err
	}
	positions := token.NewFileSet()
	parsed, err := parser.ParseFile(positions, file, text, parser.SkipObjectResolution)
	if err != nil {
		return nil, nil, err
	}
	for _, d := range parsed.Decls {
		if f, ok := d.(*ast.FuncDecl); ok {
			name, from := f.Name.Name, positions.Position(f.Name.Pos()).Offset
			if f.Recv != nil {
				name = types.ExprString(f.Recv.List[0].Type) + "." + name
			}
			all = append(all, function{name, from, from + len(f.Name.Name)})
		}
	}
	return text, all, nil
}

// find lists the tests of a suite. It removes files that are left out as a whole and cannot be built.
func (w *workspace) find(ctx context.Context, s suite, leftOut *list) (tests []*test, err error) {
	out, err := goCommand(ctx, "list", w.modfile, "-mod=mod", "-find", "-tags", s.tags,
		"-json=Dir,ImportPath,TestGoFiles,XTestGoFiles", s.path+"/"+s.packages)
	if err != nil {
		return nil, err
	}
	for packages := json.NewDecoder(bytes.NewReader(out)); packages.More(); {
		var listed struct {
			Dir, ImportPath           string
			TestGoFiles, XTestGoFiles []string
		}
		if err := packages.Decode(&listed); err != nil {
			return nil, err
		}
		p := &pack{suite: s, dir: listed.Dir, importPath: listed.ImportPath}
		for _, file := range slices.Concat(listed.TestGoFiles, listed.XTestGoFiles) {
			_, declared, err := functions(filepath.Join(p.dir, file))
			if err != nil {
				return nil, err
			}
			for _, f := range declared {
				if f.name != "TestMain" && testName.MatchString(f.name) {
					t := &test{pack: p, file: file, name: f.name}
					leftOut.apply(t)
					tests = append(tests, t)
				}
			}
			if slices.Contains(unbuilt, p.title()+" "+file) {
				if err := os.Remove(filepath.Join(p.dir, file)); err != nil {
					return nil, err
				}
			}
		}
	}
	return tests, nil
}

// unbuilt are files that would keep their package from being built. The list says why.
var unbuilt = []string{"etcd/integration cache_test.go"}

// build makes the program with a package's tests, and the etcdctl that they run.
func (w *workspace) build(ctx context.Context, p *pack) error {
	p.program = filepath.Join(w.dir, "bin", fileName(p.title()))
	_, err := goCommand(ctx, "test", w.modfile, "-mod=mod", "-c", "-vet=off", "-ldflags=-s -w", "-tags", p.tags,
		"-o", p.program, p.importPath)
	if err != nil || p.with != "etcdctl" {
		return err
	}
	etcdctl, err := goCommand(ctx, "tool", "-n", "go.etcd.io/etcd/etcdctl/v3")
	if err != nil {
		return err
	}
	link := filepath.Join(w.dir, "bin", "etcdctl")
	_ = os.Remove(link) // it is there in a folder that was kept
	p.flags = []string{"-bin-dir", filepath.Dir(link)}
	return os.Symlink(strings.TrimSpace(string(etcdctl)), link)
}
