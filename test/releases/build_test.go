// Package releases checks that the data of every release opens, and that programs of the latest release keep working.
// It builds releases from the project's history, and runs their programs and today's as real processes.
package releases

import (
	"archive/zip"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
)

// root is the project's folder.
var root = filepath.Join("..", "..")

// release is one release. Its programs are built when a test needs them first.
type release struct {
	name   string
	commit string   // the last one of it; "": the sources that are here
	flags  []string // of go build
	once   sync.Once
	dir    string // of its unpacked source
	absent bool   // the history lacks the commit
	err    error
}

// Programs of the latest release must keep working. The earlier ones only write the data that today's programs open.
var (
	release1 = &release{name: "release 1", commit: "ea8039abfb5a71611a8b64083f647e94c9aa1b80"}
	release2 = &release{name: "release 2", commit: "9becc7550992fcb0dd0cca132c87e72982e9cfc5"}
	release3 = &release{name: "release 3", commit: "5dac647c8bfbb275dd752bf8d4d88cd2c2ab2fce"}
	release4 = &release{name: "release 4", commit: "33281785ef8903ff16f519a9727dd6ec2f376970"}
	release5 = &release{name: "release 5", commit: "c437ab510f83e8c4d1d5f69c5eb0ab74777a60a9"}
	release6 = &release{name: "release 6", commit: "c24f30fe2013fffcb0c28a98b68fd62704e2c390"}
	release7 = &release{name: "release 7", commit: "adb1f0ece0225a986feb9d12f3fbb4e27026091a"}
	release8 = &release{name: "release 8", commit: "fc56d8674f7850c4d4cae3b55abfce9946735e74"}
	latest   = &release{name: "release 9", commit: "8da2d64196dc201eb3821160317ce8b97c5db053"}
	today    = &release{name: "today"}
)

const onlyEvery = "only in make upgrades, which sets PRIME_EVERY_UPGRADE"

// every reports whether all tests are to run. They take a quarter of an hour.
func every() bool { return os.Getenv("PRIME_EVERY_UPGRADE") != "" }

func TestMain(m *testing.M) { os.Exit(proctest.Main(m)) }

// programs has the package of each program: a release's own, and those that users wrote for it.
var programs = map[string]string{
	"prime":      "./cmd/prime",
	"app-socket": "./examples/app-socket",
	"classic":    "./cmd/prime-classic",
	"client":     "./test/releases/testdata/client",
	"database":   "./test/releases/testdata/database",
	"follower":   "./test/releases/testdata/follower",
	"mapped":     "./test/releases/testdata/mapped",
	"querier":    "./test/releases/testdata/querier",
	"replica":    "./test/releases/testdata/replica",
	"sql":        "../test/releases/testdata/sql/sql.go", // from the module sqlite
}

// need builds the programs that run a release's replicas, so that a test does not build them under load.
func (r *release) need(t *testing.T) {
	t.Helper()
	r.program(t, "prime")
	r.program(t, "replica")
}

// program returns the path of one of a release's programs.
func (r *release) program(t *testing.T, name string) string {
	t.Helper()
	// With -trimpath, each release is compiled once, wherever it is unpacked.
	flags := append([]string{"-trimpath"}, r.flags...)
	dir := r.source(t)
	if name == "sql" {
		dir = filepath.Join(dir, "sqlite")
	}
	return proctest.Build(t, proctest.Program{Package: programs[name], Dir: dir, Flags: flags})
}

// source returns the directory of a release's source. It skips the test if the history lacks the release.
func (r *release) source(t *testing.T) string {
	t.Helper()
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	if r.commit == "" {
		return root
	}
	r.once.Do(func() {
		if r.absent = run(root, "git", "cat-file", "-e", r.commit) != nil; r.absent {
			return
		}
		if r.dir, r.err = proctest.TempDir(); r.err == nil {
			r.err = unpack(r.commit, filepath.Join(t.TempDir(), "source.zip"), r.dir)
		}
	})
	if r.err != nil {
		t.Fatalf("cannot unpack %s: %v", r.name, r.err)
	}
	if r.absent {
		t.Skipf("%s, commit %s, is not in this copy of the repository: get its whole history, with "+
			"git fetch --unshallow", r.name, r.commit)
	}
	return r.dir
}

// unpack puts the sources of a release into a folder, with the programs of users as they are here.
func unpack(commit, archive, dir string) error {
	absolute, err := filepath.Abs(archive)
	if err != nil {
		return err
	}
	if err := run(root, "git", "archive", "--format=zip", "--output="+absolute, commit); err != nil {
		return err
	}
	files, err := zip.OpenReader(archive)
	if err != nil {
		return err
	}
	defer files.Close()
	if err := os.CopyFS(dir, files); err != nil {
		return err
	}
	for _, program := range []string{"client", "follower", "querier", "replica", "sql"} {
		to := filepath.Join(dir, "test", "releases", "testdata", program)
		if err := os.RemoveAll(to); err != nil {
			return err
		}
		if err := os.CopyFS(to, os.DirFS(filepath.Join("testdata", program))); err != nil {
			return err
		}
	}
	if commit == latest.commit {
		return nil
	}
	return os.Remove(filepath.Join(dir, "test", "releases", "testdata", "client", "load.go"))
}

// buildCommand returns a command that runs in a directory, with the settings of shipped programs. Because of -trimpath,
// each release is compiled once, wherever it is unpacked.
func buildCommand(dir, command string, args ...string) *exec.Cmd {
	c := exec.Command(command, args...)
	c.Dir = dir
	c.Env = append(c.Environ(), "CGO_ENABLED=0", "GOFLAGS=-trimpath "+os.Getenv("GOFLAGS"))
	return c
}

// run runs a buildCommand. The error has its output.
func run(dir, command string, args ...string) error {
	c := buildCommand(dir, command, args...)
	if text, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", c, err, text)
	}
	return nil
}
