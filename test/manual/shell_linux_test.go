package manual

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/internal/lab/proctest"
)

// scriptVariable names the script that a copy of the test binary runs inside the namespaces.
const scriptVariable = "PRIME_MANUAL_SCRIPT"

// noNamespaces is the exit code of that copy if it cannot prepare the namespaces.
const noNamespaces = 77

// hangTimeout only ends a script that waits for a condition that never comes true.
const hangTimeout = 10 * time.Minute

// fakeMake keeps "make test" in a page from running the test suite again.
const fakeMake = `#!/bin/sh
for target; do grep -q "^$target:" Makefile || { echo "make: no target $target" >&2; exit 2; }; done
`

// fakeMachines stands in for the machines of the install page, inside the script's namespaces. It replaces the commands
// that need other machines, other users or systemd.
const fakeMachines = `
[ $$ = 1 ] || exit 1 # outside the namespaces, the next lines would change the real machine
mount -t tmpfs tmpfs /var/lib
mkdir "$TMPDIR/operator" "$TMPDIR/home" && cd "$TMPDIR/operator"
for i in 1 2 3 4; do ip address add 192.0.2.$i/32 dev lo; done
useradd() { :; }
install() { mkdir "${@: -1}"; }
systemctl() { prime run --dir "/var/lib/prime/${3#prime@}" --admin off >/dev/null 2>&1 & }
ssh() { (cd "$TMPDIR/home" && eval "${*:2}") | tee -a printed; }
scp() { cp "${1#*:}" "$2"; }
`

// checkMachines checks that no replica's key has reached the operator, and that the operator's key works.
const checkMachines = `
for i in 1 2 3 4; do
	key=$(grep -A1 BEGIN /var/lib/prime/r$i/replica.key | tail -1)
	[ -z "$(grep -rlF -e "$key" .)" ]
	tar -tf "$TMPDIR/home/r$i-keys.tar" replica.key
done
prime clients keygen second.key >second.txt
prime change --dir plant-7 --operator-key plant-7/operator.key --add-client second.txt --yes
prime submit --dir plant-7 --key second.key hello
`

func TestMain(m *testing.M) {
	if script := os.Getenv(scriptVariable); script != "" {
		fmt.Println(execScript(script))
		os.Exit(noNamespaces)
	}
	os.Exit(proctest.Main(m))
}

// TestShellBlocksRun follows the pages as a reader would.
func TestShellBlocksRun(t *testing.T) {
	if testing.Short() {
		t.Skip("runs real clusters")
	}
	t.Parallel()
	// This build also downloads the modules: the scripts have no network.
	prime := proctest.Program{Package: proctest.Prime.Package, Flags: []string{"-trimpath"}} // as in goEnv
	installed := filepath.Dir(proctest.Build(t, prime))
	for _, page := range []struct {
		path, sections string
		blocks         int    // the least number of shell blocks
		preinstalled   string // a directory for PATH; the other pages must build prime themselves
		before, after  string // shell commands around the blocks
	}{
		{path: "README.md", blocks: 1},
		{path: "docs/operate/install.md", sections: "(?i)(one|single).machine", blocks: 1, preinstalled: installed},
		{path: "docs/operate/install.md", sections: "several machines", blocks: 6, preinstalled: installed,
			before: fakeMachines, after: checkMachines},
		{path: "docs/develop/other-languages.md", blocks: 6, preinstalled: installed},
	} {
		t.Run(filepath.Base(page.path), func(t *testing.T) {
			t.Parallel()
			var blocks []block
			for _, b := range readBlocks(t, page.path) {
				if regexp.MustCompile(page.sections).MatchString(b.section) {
					blocks = append(blocks, b)
				}
			}
			script, count := makeScript(blocks, page.before, page.after)
			if count < page.blocks {
				t.Fatalf("%s has %d shell blocks to run, want at least %d", page.path, count, page.blocks)
			}
			checkOutput(t, blocks, runScript(t, script, page.preinstalled))
		})
	}
}

// TestTutorialRuns follows both pages of the tutorial, in a module of their own. The second page compares the results
// that its clients got during a rolling upgrade with the sequence 1, 2, 3 and so on.
func TestTutorialRuns(t *testing.T) {
	if testing.Short() {
		t.Skip("runs real clusters")
	}
	t.Parallel()
	runGo(t, root, "mod", "tidy", "-diff") // downloads the modules that the tutorial's go mod tidy reads
	blocks := tutorial(t)
	script, _ := makeScript(blocks, "", "")
	output := runScript(t, script, "")
	checkOutput(t, blocks, output)
	const want = "go: creating new go.mod: module example.com/kv\n" +
		"ok ...example.com/kv/kvserver...\nok ...example.com/kv/kvserver...\nno update was lost or repeated"
	if line := missingLine(output, want); line != "" {
		t.Errorf("the tutorial did not print %q", line)
	}
}

// TestSQLServiceRuns builds and runs the SQL service of the manual and the ledger, in modules outside the clone.
func TestSQLServiceRuns(t *testing.T) {
	if testing.Short() {
		t.Skip("runs real clusters")
	}
	t.Parallel()
	runGo(t, root, "mod", "tidy", "-diff") // downloads the modules that the page's go mod tidy reads
	runGo(t, filepath.Join(root, "sqlite"), "mod", "tidy", "-diff")
	for _, page := range []string{"docs/develop/application-state.md", "sqlite/examples/ledger/README.md"} {
		t.Run(filepath.Base(page), func(t *testing.T) {
			blocks := readBlocks(t, page)
			script, count := makeScript(blocks, "", "")
			if count == 0 {
				t.Fatalf("%s has no shell block to run", page)
			}
			checkOutput(t, blocks, runScript(t, script, ""))
		})
	}
}

// marker is printed before each shell block.
func marker(b block) string { return fmt.Sprintf("=== block at line %d of %s\n", b.line, b.page) }

// makeScript joins the blocks of a page, and counts its shell blocks.
func makeScript(blocks []block, before, after string) (script string, count int) {
	script = "set -euo pipefail\ntrap 'echo \"failed: $BASH_COMMAND\" >&2' ERR\n" + before
	for _, b := range blocks {
		if name, saved := b.savedAs(); saved {
			script += fmt.Sprintf("cat >%s <<'END_OF_BLOCK'\n%sEND_OF_BLOCK\n", name, b.text)
		} else if b.info == "sh" {
			script += fmt.Sprintf("printf %q\n%s", marker(b), b.text)
			count++
		}
	}
	script += after
	return script + `[ -z "$(jobs -r)" ] || { echo "the page leaves processes running:"; jobs -r; exit 1; }` + "\n", count
}

// checkOutput compares each "text output" block with the output of the shell block before it.
func checkOutput(t *testing.T, blocks []block, output string) {
	t.Helper()
	printed := ""
	for _, b := range blocks {
		switch b.info {
		case "sh":
			_, rest, ran := strings.Cut(output, marker(b))
			if !ran {
				t.Fatalf("%s:%d: the script ended before this block:\n%s", b.page, b.line, output)
			}
			printed, _, _ = strings.Cut(rest, "=== block at line")
		case "text output":
			if line := missingLine(printed, b.text); line != "" {
				t.Errorf("%s:%d: the commands did not print %q, but:\n%s", b.page, b.line, line, printed)
			}
		}
	}
}

// runScript runs a script in a copy of the source and returns its output. The shell is the first process of a process
// namespace, so the kernel kills everything that it started when it exits, or when the test does.
func runScript(t *testing.T, script, preinstalled string) string {
	t.Helper()
	clone, work := copySource(t), t.TempDir()
	writeFile(t, filepath.Join(work, "script"), script)
	writeFile(t, filepath.Join(work, "bin", "make"), fakeMake)
	path := strings.Trim(preinstalled+":"+filepath.Join(work, "bin")+":"+os.Getenv("PATH"), ":")

	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	c := exec.CommandContext(ctx, "/proc/self/exe")
	c.Dir = clone
	c.Env = append(goEnv(), scriptVariable+"="+filepath.Join(work, "script"), "PATH="+path, "TMPDIR="+work,
		"GOBIN="+filepath.Join(work, "gobin"), "GOPROXY=off", "GOSUMDB=off") // only the module cache is reachable
	c.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  unix.CLONE_NEWUSER | unix.CLONE_NEWPID | unix.CLONE_NEWNS | unix.CLONE_NEWNET,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}},
		Pdeathsig:   syscall.SIGKILL,
	}
	runtime.LockOSThread() // Pdeathsig refers to the thread that starts the process
	defer runtime.UnlockOSThread()
	out, err := c.CombinedOutput()
	if c.ProcessState == nil || c.ProcessState.ExitCode() == noNamespaces {
		t.Skipf("cannot run bash in new namespaces here: %v\n%s", err, out)
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Logf("%s", out)
	return string(out)
}

// execScript prepares the namespaces and replaces this process with bash. It returns only if that fails.
func execScript(script string) error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("making mounts private: %w", err)
	}
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("mounting /proc: %w", err)
	}
	if out, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
		return fmt.Errorf("enabling the loopback interface: %w: %s", err, out)
	}
	bash, err := exec.LookPath("bash")
	if err != nil {
		return err
	}
	return syscall.Exec(bash, []string{"bash", script}, os.Environ())
}
