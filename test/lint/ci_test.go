package lint

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// fakeMake logs its target, fails for the one in $FAIL, and kills .ci/run at the one in $INTERRUPT.
const fakeMake = `#!/bin/sh
echo "$*" >>"$LOG"
[ "$*" != "$INTERRUPT" ] || kill -9 0
[ "$*" != "$FAIL" ]
`

// checkout is a repository with .ci/run, in which no stage does any work.
type checkout struct {
	t        *testing.T
	dir, bin string
}

func newCheckout(t *testing.T) checkout {
	c := checkout{t, t.TempDir(), t.TempDir()}
	script := string(files(t, ".ci/run")[".ci/run"])
	c.write(filepath.Join(c.dir, ".ci", "run"), strings.Replace(script, "\ngo version\n",
		"\nneed() { :; }\ninstall_tools() { :; }\n", 1))
	c.write(filepath.Join(c.bin, "make"), fakeMake)
	output, err := exec.Command("git", "init", c.dir).CombinedOutput()
	if err != nil {
		t.Skipf("needs git: %v: %s", err, output)
	}
	return c
}

func (c checkout) write(path, text string) {
	c.t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		c.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		c.t.Fatal(err)
	}
}

// runAll runs `.ci/run all`, and checks whether it succeeds and how often it calls make.
func (c checkout) runAll(setting string, succeeds bool, calls int) {
	c.t.Helper()
	log := filepath.Join(c.t.TempDir(), "log")
	cmd := exec.Command(filepath.Join(c.dir, ".ci", "run"), "all")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Env = append(os.Environ(), setting, "LOG="+log, "PATH="+c.bin+":"+os.Getenv("PATH"), "TMPDIR="+c.t.TempDir())
	output, err := cmd.CombinedOutput()
	targets, _ := os.ReadFile(log)
	if (err == nil) != succeeds || strings.Count(string(targets), "\n") != calls {
		c.t.Fatalf("%s: %v, and want %d calls of make, but got:\n%s\n%s", setting, err, calls, targets, output)
	}
}

func TestAllStagesResume(t *testing.T) {
	t.Parallel()
	const stages, beforeLong = 14, 8
	c := newCheckout(t)
	c.runAll("INTERRUPT=test-long", false, beforeLong+1)
	c.runAll("FAIL=etcd-test", false, stages-beforeLong)
	c.runAll("FAIL=etcd-test", false, 1)
	c.write(filepath.Join(c.dir, "new.go"), "package new")
	c.runAll("FAIL=test-virtual", false, stages)
	c.runAll("FAIL=", true, 1)
	c.runAll("FAIL=", true, stages) // a finished run leaves nothing to resume
}
