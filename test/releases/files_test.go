package releases

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
)

// TestExportedFiles: clients of the latest release and of today write, query and get receipts with a file from
// prime config export of release 8. They follow a reconfiguration and a key rotation, and restart from the saved file.
func TestExportedFiles(t *testing.T) {
	programs := []string{latest.program(t, "querier"), today.program(t, "querier")}
	c := newCluster(t, release8, "--secure")
	c.application("echo")
	c.start(today, c.IDs...)
	var clients []*proctest.Process
	startClients := func() {
		for _, rules := range []string{"1", "5", "7", "8"} {
			text := release8.prime(t, "config", "export", "--dir", c.DirOf(1), "--rules", rules)
			for _, program := range programs {
				file := filepath.Join(t.TempDir(), config.ClusterFile)
				if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
				clients = append(clients, spawn(t, program, file, c.ClientKey()))
			}
		}
		c.useQueriers(clients...)
	}
	startClients()
	c.Change(c.DirOf(1), "limits.sessions=20000").Must()
	c.WaitEpoch(2, c.IDs...)
	startClients()
	c.rotateKey(1)
	c.useQueriers(clients...)
	for _, p := range clients {
		if _ = p.Stdin.Close(); p.WaitExit() != 0 {
			t.Fatalf("%s has failed", p)
		}
		file := p.Cmd.Args[1]
		if saved, err := config.LoadCluster(file); err != nil || saved.Epoch != 3 {
			t.Errorf("%s has saved epoch %d, want 3: %v", p, saved.Epoch, err)
		}
		restarted := spawn(t, p.Cmd.Args...)
		c.useQueriers(restarted)
		restarted.Kill()
		today.prime(t, "follow", "--cluster", file, "--key", c.ClientKey(), "--once")
	}
}

// TestLatestReleaseReadsNewFiles: both releases verify today's receipts and backups with the first configuration, after
// the keys of most replicas have changed.
func TestLatestReleaseReadsNewFiles(t *testing.T) {
	c := newCluster(t, latest) // it cannot read a cluster.toml with later rules
	c.start(today, c.IDs...)
	anchor, dir := t.TempDir(), t.TempDir()
	proctest.Run(t, exec.Command("cp", filepath.Join(c.Dir, config.ClusterFile), filepath.Join(c.Dir, "operators.toml"),
		anchor)).Must()
	for _, id := range c.IDs[:3] {
		c.rotateKey(id)
	}
	full, compact, backup := filepath.Join(dir, "full"), filepath.Join(dir, "compact"), filepath.Join(dir, "backup")
	today.prime(t, "submit", "--dir", anchor, "--key", c.ClientKey(), "--receipt", full, "--full", "open")
	today.prime(t, "submit", "--dir", anchor, "--key", c.ClientKey(), "--receipt", compact, "open")
	today.prime(t, "backup", "--dir", anchor, "--key", c.ClientKey(), backup)
	for _, file := range []string{full, backup} {
		if text, err := os.ReadFile(file); err != nil || !strings.Contains(string(text), "# roster ") {
			t.Errorf("%s has no rosters: %v", file, err)
		}
	}
	if text, err := os.ReadFile(compact); err != nil || len(text) > 4000+3*1000 {
		t.Errorf("the compact receipt has %d bytes: %v", len(text), err)
	}
	for _, r := range []*release{latest, today} {
		r.prime(t, "verify", "--dir", anchor, full)
		r.prime(t, "verify", "--dir", anchor, "--payload", "open", compact)
		r.prime(t, "backup", "check", "--trust", anchor, backup)
	}
}

// useQueriers has each querier write and read, and verifies its receipt.
func (c *replicas) useQueriers(all ...*proctest.Process) {
	c.t.Helper()
	for _, p := range all {
		file := filepath.Join(c.t.TempDir(), "receipt")
		fmt.Fprintln(p.Stdin, file)
		p.WaitLine(file)
		today.prime(c.t, "verify", "--dir", c.DirOf(1), file)
	}
}

// rotateKey restarts a replica with a new session key, and waits until all replicas are in the new epoch.
func (c *replicas) rotateKey(id int) {
	c.t.Helper()
	next := c.status(id).Epoch + 1
	c.Stop(id)
	today.prime(c.t, "recover", "--dir", c.DirOf(id))
	c.Start(id)
	c.WaitEpoch(next, c.IDs...)
}
