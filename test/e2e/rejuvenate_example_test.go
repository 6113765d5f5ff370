package e2e

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/crypto/identity/tpm/tpmtest"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/sys/shell"
)

// exampleScript archives the replicas' directories, and returns the command that runs the example script.
func (c *cluster) exampleScript() string {
	c.t.Helper()
	if _, err := exec.LookPath("flock"); err != nil {
		c.t.Skip("needs flock and GNU coreutils")
	}
	c.sh(`for r in r?; do mkdir -p archive/host-$r; tar -C $r -cf archive/host-$r/$r-keys.tar .; done`)
	return shell.Command("testdata/site/turn", program(c.t, "prime"), "prime", "run")
}

// sh runs shell commands in the cluster's directory.
func (c *cluster) sh(commands string) {
	c.t.Helper()
	cmd := exec.Command("sh", "-exc", commands)
	cmd.Dir = c.Dir
	proctest.Run(c.t, cmd).Must()
}

// The example script rebuilds six replicas with TPMs under load. Since their archives and the scheduler's files were
// made, r7 has become r2, and an operator was added. Receipts need no history from a replica's own turn.
func TestExampleScriptWithTPMs(t *testing.T) {
	t.Parallel()
	devices := map[int]string{}
	for id := 1; id <= 7; id++ {
		devices[id] = tpmtest.Start(t)
	}
	office := t.TempDir()
	key, receipt := filepath.Join(office, "alice.key"), filepath.Join(office, "receipt.json")
	alice := strings.TrimSpace(must(t, "operators", "keygen", key))
	bob := strings.TrimSpace(must(t, "operators", "keygen", filepath.Join(office, "bob.key")))
	client, clients := filepath.Join(office, "client.key"), filepath.Join(office, "clients.txt")
	if err := os.WriteFile(clients, []byte(must(t, "clients", "keygen", client)), 0o600); err != nil {
		t.Fatal(err)
	}
	c := joined(t, 7, devices, "--f", "2", "--clients", clients, "--operator", alice)
	copyInto(t, c.Dir, office, "client.key")
	script := c.exampleScript()
	c.sh("cp r1/cluster.toml r1/operators.toml .; " + shell.Command("cp", "cluster.toml", "operators.toml", office))
	c.Start(1, 2, 3, 4, 5, 6, 7)
	c.Run("change", "--dir", office, "--operator-key", key, "--yes", "f=1", "k=1", "--remove-replica", "r2",
		"--add-operator", bob).Must()
	c.Procs[2].WaitExit()
	c.WaitEpoch(2, 1)
	must(t, "submit", "--dir", office, "--receipt", receipt, "first")
	c.sh(`rm -r r2; touch r7/planted r7/epochs/planted; echo '# planted' >>r7/node.toml
		sed -i 's/^Device: .*/&.planted/' r7/replica.key; grep planted r7/replica.key`)

	if out := c.round(script, []int{1, 3, 4, 5, 6, 7}, 1, 3); strings.Contains(out, "warning") {
		t.Errorf("want no warning:\n%s", out)
	}
	c.sh(`test -z "$(find r? -name planted -o -name session-0.key; grep planted r7/node.toml r7/replica.key)"
		grep ` + bob + ` r7/operators.toml
		for r in r?; do rm -f archive/host-$r/untrusted-epochs-*-$r.tar; done; rm archive/host-r7/untrusted-*
		for t in archive/*/untrusted-epochs-*.tar; do mkdir $t.d; tar -C $t.d -xf $t; done`)
	recent := filepath.Join(office, "recent.json")
	must(t, "submit", "--dir", office, "--receipt", recent, "--full", "last")
	verify := []string{"verify", "--dir", filepath.Join(c.Dir, "rejuvenation"), "--accept-retired-keys", receipt}
	histories, _ := filepath.Glob(filepath.Join(c.Dir, "archive", "*", "*.d"))
	for _, dir := range append(histories, recent) {
		verify = append(verify, "--changes", dir)
	}
	must(t, verify...)
}

// No peer runs here, so the script must never succeed.
func TestExampleScriptFails(t *testing.T) {
	t.Parallel()
	edited := func(setting string) string {
		key, _, _ := strings.Cut(setting, " ")
		return `sed -i -E 's/^#?` + key + ` = .*/` + setting + `/' r1/node.toml; tar -C r1 -cf archive/host-r1/r1-keys.tar .`
	}
	for _, test := range []struct {
		says, before, afterReimage string
		reimaged                   bool
	}{
		{"exactly one rN-keys.tar", "rm -r archive", "", false},
		{"has no operators.toml", "rm operators.toml", "", false},
		{"no SSH host key", "rm -r r1/*", `rm "$2"`, true},
		{"SSH host key before", "echo a b >archive/host-r2/used-host-keys", `echo a b c >"$2"`, true},
		{"still contains files", "truncate -s 129M r1/epochs", `cp -R "$old.$$" "$old"`, true},
		{"wrong key", "cp r2/replica.key r1; tar -C r1 -cf archive/host-r1/r1-keys.tar .", "", false},
		{"was not reimaged", "echo '[network]' >>r1/node.toml; tar -C r1 -cf archive/host-r1/r1-keys.tar .", "", false},
		{"operators.toml:1", "echo junk >operators.toml", "", false},
		{"has the key of r2, not of r1", "cp archive/host-r2/r2-keys.tar archive/host-r1/r1-keys.tar", "", false},
		{"cannot run the app.kind", edited(`kind = "classic"`), "", false},
		{"topology.toml: it is missing", edited(`overlay = "topology.toml"`), "", false},
		{"cannot write", "ln -s missing/file archive/host-r1/used-host-keys", "", false},
		{"has not rejoined", "", "SITE_PROGRAM=false", true},
		{"r1 has not rejoined", "", "export SITE_POLLS=3", true},
		{"journalctl -u prime-etcd-replica@r1", edited(`kind = "etcd"`), "SITE_PROGRAM=false", true},
	} {
		t.Run(test.says, func(t *testing.T) {
			c := newCluster(t)
			cmd := exec.Command("sh", "-c", c.exampleScript())
			c.sh(test.before)
			t.Cleanup(c.endAll)
			cmd.Env = append(os.Environ(), "PRIME_REPLICA=r1", "PRIME_DIR="+c.DirOf(1), "PRIME_CONFIG_DIR="+c.Dir,
				"SITE_FAULT="+test.afterReimage)
			out, err := cmd.CombinedOutput()
			c.sh(`test -z "$(find . -name "untrusted-*" -size +128M)"`)
			aside, _ := filepath.Glob(fmt.Sprint(c.DirOf(1), ".[0-9]*"))
			if err == nil || !bytes.Contains(out, []byte(test.says)) || (len(aside) > 0) != test.reimaged {
				t.Errorf("%v; set aside: %v\n%s", err, aside, out)
			}
		})
	}
}

// The script's process group gets a signal during the reimaging, or while the script waits for the replica. SIGTERM
// leaves no file at all.
func TestKilledExampleScriptLeavesNoKeys(t *testing.T) {
	t.Parallel()
	const hangs = "(echo waiting for r1 >&2; exec sleep 600)"
	for _, test := range []struct {
		signal       syscall.Signal
		afterReimage string
	}{{syscall.SIGKILL, "SITE_PROGRAM=true"}, {syscall.SIGKILL, hangs}, {syscall.SIGTERM, hangs}} {
		c, temporary := newCluster(t), t.TempDir()
		cmd := exec.Command("sh", "-c", "exec "+c.exampleScript())
		cmd.Env = append(os.Environ(), "PRIME_REPLICA=r1", "PRIME_DIR="+c.DirOf(1), "PRIME_CONFIG_DIR="+c.Dir,
			"SITE_FAULT="+test.afterReimage, "TMPDIR="+temporary)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		stderr, err := cmd.StderrPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		lines := bufio.NewScanner(stderr)
		for lines.Scan() && !strings.Contains(lines.Text(), "waiting for r1") {
			t.Log(lines.Text())
		}
		_ = syscall.Kill(-cmd.Process.Pid, test.signal)
		if err := cmd.Wait(); !strings.Contains(lines.Text(), "waiting for r1") {
			t.Fatalf("the script has ended by itself: %v", err)
		}
		if left, _ := os.ReadDir(temporary); test.signal == syscall.SIGTERM && len(left) > 0 {
			t.Errorf("SIGTERM leaves %v", left)
		}
		c.sh(`test -z "$(` + shell.Command("grep", "-rl", "PRIVATE KEY", temporary) + `)"; grep -q "PRIVATE KEY" r2/*.key`)
	}
}

// Operators edit used-host-keys by hand, and the script must still find its last key, and append the next one.
func TestExampleScriptReadsEditedHostKeys(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cmd := exec.Command("sh", "-c", c.exampleScript())
	c.sh(`printf 'a b' >archive/host-r1/used-host-keys; printf 'c d\n \n\n' >archive/host-r2/used-host-keys`)
	cmd.Env = append(os.Environ(), "PRIME_REPLICA=r1", "PRIME_DIR="+c.DirOf(1), "PRIME_CONFIG_DIR="+c.Dir,
		`SITE_FAULT=SITE_PROGRAM=false; echo e f >"$2"; cp "$work/known-host-r2" "$data"`)
	if out, _ := cmd.CombinedOutput(); !bytes.Contains(out, []byte("has not rejoined")) {
		t.Fatalf("%s", out)
	}
	c.sh(`grep -x 'replica c d' known-host-r2; printf 'a b\ne f\n' | cmp - archive/host-r1/used-host-keys`)
}
