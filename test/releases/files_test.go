package releases

import (
	"fmt"
	"os"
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
	c.start(today, c.all...)
	var clients []*proctest.Process
	startClients := func() {
		for _, rules := range []string{"1", "5", "7", "8"} {
			text := release8.prime(t, "config", "export", "--dir", c.folder(1), "--rules", rules)
			for _, program := range programs {
				file := filepath.Join(t.TempDir(), config.ClusterFile)
				if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
				clients = append(clients, spawn(t, program, file, c.clientKey()))
			}
		}
		c.useQueriers(clients...)
	}
	startClients()
	c.changeSettings("limits.sessions=20000")
	c.waitForEpoch(2)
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
		today.prime(t, "follow", "--cluster", file, "--key", c.clientKey(), "--once")
	}
}

// TestLatestReleaseReadsNewFiles: both releases verify today's receipts and backups with the first configuration, after
// the keys of most replicas have changed.
func TestLatestReleaseReadsNewFiles(t *testing.T) {
	latest.program(t, "prime")
	c := newCluster(t, today)
	c.start(today, c.all...)
	anchor, dir := t.TempDir(), t.TempDir()
	for _, name := range []string{config.ClusterFile, "operators.toml"} {
		text, err := os.ReadFile(filepath.Join(c.dir, name))
		if err == nil {
			err = os.WriteFile(filepath.Join(anchor, name), text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, id := range c.all[:3] {
		c.rotateKey(id)
	}
	full, compact, backup := filepath.Join(dir, "full"), filepath.Join(dir, "compact"), filepath.Join(dir, "backup")
	today.prime(t, "submit", "--dir", anchor, "--key", c.clientKey(), "--receipt", full, "open")
	today.prime(t, "submit", "--dir", anchor, "--key", c.clientKey(), "--receipt", compact, "--compact", "open")
	today.prime(t, "backup", "--dir", anchor, "--key", c.clientKey(), backup)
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
		today.prime(c.t, "verify", "--dir", c.folder(1), file)
	}
}

// rotateKey restarts a replica with a new session key, and waits until all replicas are in the new epoch.
func (c *replicas) rotateKey(id int) {
	c.t.Helper()
	next := c.status(id).Epoch + 1
	c.stop(id)
	today.prime(c.t, "recover", "--dir", c.folder(id))
	c.running[id] = spawn(c.t, today.program(c.t, "prime"), "run", "--dir", c.folder(id))
	c.running[id].WaitLine("ready")
	c.waitForEpoch(next)
}
