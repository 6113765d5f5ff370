// Package proctest builds programs and runs them as processes that end with the test.
//
//	func TestMain(m *testing.M) { os.Exit(proctest.Main(m)) }
//
//	c := proctest.NewCluster(t, proctest.Build(t, proctest.Prime))
//	c.Init()
//	c.Start(c.IDs...)
//	c.Kill(1)
//	c.Run("submit", "--dir", c.Dir, "hello").Must()
package proctest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
)

// Module is the import path of the root module.
const Module = "github.com/primebft/prime"

// Program describes one build of a main package.
type Program struct {
	Package string   // an import path, or a path relative to Dir
	Dir     string   // a directory in the module to build from; empty for the test's directory
	Flags   []string // for go build, such as -tags=prime_minimal, in addition to GOFLAGS
	Cgo     bool     // released programs are built without cgo
}

// Prime is the command prime, for tests of the root module.
var Prime = Program{Package: Module + "/cmd/prime"}

var (
	tempDir string   // exists while Main runs
	builds  sync.Map // from the text of a Program to a func() (string, error)
)

// Main calls m.Run, removes the programs that were built meanwhile, and returns the exit code. A package that builds
// programs must call it from TestMain.
func Main(m interface{ Run() int }) int {
	var err error
	if tempDir, err = os.MkdirTemp("", "prime-programs-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(tempDir)
	return m.Run()
}

// TempDir creates a directory that lasts until [Main] returns, for example for the source of an earlier release.
func TempDir() (string, error) {
	if tempDir == "" {
		return "", errors.New("no directory for programs: TestMain must call proctest.Main")
	}
	return os.MkdirTemp(tempDir, "")
}

// Build returns the path of a program, and builds it at the first call. The file has the name that go build chooses,
// and is alone in its directory.
//
// A change to the program's source invalidates the test's cached result. The go command checks only files below the
// root of the test's own module, so a test that builds code from outside needs -count=1.
func Build(t testing.TB, p Program) string {
	t.Helper()
	path, err := p.Path()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// Path is [Build] for callers without a test. It affects the test cache only during testing.M.Run.
func (p Program) Path() (string, error) {
	build, _ := builds.LoadOrStore(fmt.Sprintf("%#v", p), sync.OnceValues(p.build))
	return build.(func() (string, error))()
}

func (p Program) build() (string, error) {
	dir, err := TempDir()
	if err != nil {
		return "", err
	}
	if err := p.recordInputs(); err != nil {
		return "", err
	}
	// Debug information would take a third of the linker's time. Stack traces do not need it.
	if _, err := p.runGo("build", "-ldflags=-w", "-o="+dir+string(filepath.Separator)); err != nil {
		return "", err
	}
	files, err := os.ReadDir(dir)
	if err != nil {
		return "", err
	}
	if len(files) != 1 {
		return "", fmt.Errorf("%s has %d programs, want one", p.Package, len(files))
	}
	return filepath.Join(dir, files[0].Name()), nil
}

// recordInputs looks at the inputs of the build. The go command records the files and variables that a test process
// looks at, but not those of its children. A directory's modification time reveals added files.
func (p Program) recordInputs() error {
	_ = os.Getenv("GOFLAGS")
	out, err := p.runGo("list", "-deps",
		"-json=Dir,Module,GoFiles,IgnoredGoFiles,CgoFiles,CFiles,HFiles,SFiles,EmbedFiles")
	if err != nil {
		return err
	}
	for packages := json.NewDecoder(bytes.NewReader(out)); packages.More(); {
		var pkg struct {
			Dir    string
			Module *struct{ GoMod string } // nil in the standard library

			GoFiles, IgnoredGoFiles, CgoFiles, CFiles, HFiles, SFiles, EmbedFiles []string
		}
		if err := packages.Decode(&pkg); err != nil {
			return fmt.Errorf("cannot parse the output of go list: %w", err)
		}
		if pkg.Module == nil {
			continue
		}
		_, _ = os.Stat(pkg.Module.GoMod)
		for _, name := range slices.Concat([]string{"."}, pkg.GoFiles, pkg.IgnoredGoFiles, pkg.CgoFiles, pkg.CFiles,
			pkg.HFiles, pkg.SFiles, pkg.EmbedFiles) {
			_, _ = os.Stat(filepath.Join(pkg.Dir, name))
		}
	}
	return nil
}

// runGo runs the go command on the program's package, and returns its standard output. It adds no flags that change
// the compiled code, so the program shares the build cache with the tests. It omits the revision, which needs git.
func (p Program) runGo(args ...string) ([]byte, error) {
	cmd := exec.Command("go", slices.Concat(args, []string{"-buildvcs=false"}, p.Flags, []string{p.Package})...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stderr = p.Dir, &stderr
	cgo := "CGO_ENABLED=0"
	if p.Cgo {
		cgo = "CGO_ENABLED=1"
	}
	cmd.Env = append(cmd.Environ(), cgo)
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return out, nil
}
