package releases

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
)

// TestRelease4ClientFollows: a client of 1.4.0 writes, queries and gets valid receipts through the change to rules 7
// and a key rotation, and restarts from the file that it has saved. A client and a follower of 1.5.0 share its key.
func TestRelease4ClientFollows(t *testing.T) {
	querier4, querier5 := release4.program(t, "querier"), release5.program(t, "querier")
	prime5 := release5.program(t, "prime")
	c := newCluster(t, release4, "--auth", "client", "--readers", "any")
	c.application("echo")
	c.start(today, c.all...)
	key, saved, anchor := newClientKey(t), c.copyClusterFile(), c.copyTrustAnchor()
	old, newer := spawn(t, querier4, saved, key), spawn(t, querier5, c.copyClusterFile(), key)
	follower := spawn(t, prime5, "follow", "--cluster", c.copyClusterFile(), "--key", key, "--json")
	follower.WaitLine("ready")
	check := func() {
		c.useQuerier(newer)
		receipt := c.useQuerier(old)
		today.prime(t, "verify", "--dir", anchor, "--changes", c.folder(1), receipt)
		payload := base64.StdEncoding.EncodeToString([]byte(receipt))
		follower.WaitOutput("the update", func(output string) bool { return strings.Contains(output, payload) })
	}
	c.useQuerier(old)
	c.useQuerier(newer)
	c.changeSettings("rules=7")
	c.waitForEpoch(2)
	check()
	c.rotateKey(1)
	check()
	if _ = old.Stdin.Close(); old.WaitExit() != 0 {
		t.Fatal("the client of 1.4.0 has failed")
	}
	c.useQuerier(spawn(t, querier4, saved, key))
	today.prime(t, "follow", "--cluster", saved, "--key", key, "--once")
	release5.prime(t, "follow", "--cluster", saved, "--key", key, "--once") // needs the repaired file
}

// TestReleasedClientsFollowNewestRules: clients of 1.4.0 and 1.5.0 write, query and get valid receipts through the
// change to the newest rules and two rounds of key rotations. They then start from their saved files, and from exports.
func TestReleasedClientsFollowNewestRules(t *testing.T) {
	for name, size := range map[string][]string{"n=4": nil, "n=6": {"--k", "1"}, "n=7": {"--f", "2"}} {
		t.Run(name, func(t *testing.T) {
			if size != nil && !every() {
				t.Skip(onlyEvery)
			}
			checkReleasedClients(t, size)
		})
	}
}

func checkReleasedClients(t *testing.T, size []string) {
	releases := []*release{release4, release5}
	programs := []string{release4.program(t, "querier"), release5.program(t, "querier")}
	c := newCluster(t, today, append(size, "--auth", "client", "--readers", "any", "--rules", "6")...)
	c.application("echo")
	c.start(today, c.all...)
	saved, anchor := []string{c.copyClusterFile(), c.copyClusterFile()}, c.copyTrustAnchor()
	clients := []*proctest.Process{spawn(t, programs[0], saved[0], newClientKey(t)),
		spawn(t, programs[1], saved[1], newClientKey(t))}
	check := func() {
		for _, p := range clients {
			today.prime(t, "verify", "--dir", anchor, "--changes", c.folder(1), c.useQuerier(p))
		}
	}
	for _, p := range clients {
		c.useQuerier(p)
	}
	c.renew()
	c.waitForEpoch(2)
	check()
	signed := filepath.Join(t.TempDir(), "change.json")
	c.changeSettings("limits.sessions=20000", "--out", signed)
	for _, id := range slices.Repeat(c.all, 2) {
		c.rotateKey(id)
		check()
	}
	today.prime(t, "change", "submit", "--dir", c.folder(1), "--yes", signed) // rebased over all rotations
	c.waitForEpoch(uint32(3 + 2*len(c.all)))
	check()
	for i, r := range releases {
		for _, file := range []string{saved[i], c.export(c.folder(1), r)} {
			c.useQuerier(spawn(t, programs[i], file, newClientKey(t)))
		}
	}
}

// TestEarlyExportSurvivesOldClients: an old client replaces an export with an original, and a current client then saves
// the newest rules in that file.
func TestEarlyExportSurvivesOldClients(t *testing.T) {
	for _, r := range []*release{release4, release5} {
		t.Run(r.name, func(t *testing.T) {
			querier := r.program(t, "querier")
			c := newCluster(t, today, "--auth", "client", "--readers", "any", "--rules", "6")
			c.application("echo")
			c.start(today, c.all...)
			file := c.export(c.folder(1), r)
			save := func(program string, epoch uint32) {
				c.waitForEpoch(epoch)
				p := spawn(t, program, file, newClientKey(t))
				wait.Until(t, "the client to save the epoch", func() bool {
					saved, err := config.LoadCluster(file)
					return err == nil && saved.Epoch == epoch
				})
				_ = p.Stdin.Close()
				p.WaitExit()
			}
			c.changeSettings("limits.sessions=20000")
			save(querier, 2)
			c.renew()
			save(today.program(t, "querier"), 3)
			c.useQuerier(spawn(t, querier, file, newClientKey(t)))
		})
	}
}

// TestExportsLoad: a client of every release works from the export of a cluster that has the later settings.
func TestExportsLoad(t *testing.T) {
	c := newCluster(t, today, "--auth", "client", "--readers", "any", "--no-replicas-submit")
	c.application("echo")
	c.start(today, c.all...)
	c.changeSettings("limits.named_bytes=8KiB", "limits.proposal_rate=500")
	c.waitForEpoch(2)
	c.rotateKey(1)
	for _, r := range released {
		p := &submitter{spawn(t, r.program(t, "client"), c.export(c.folder(1), r), "1", "100"), t}
		p.more(2)
		p.end()
	}
}

// TestRelease2And3ClientsFollow: these clients follow through rules 6, the newest rules and a key rotation.
func TestRelease2And3ClientsFollow(t *testing.T) {
	querier3 := release3.program(t, "querier")
	release2.program(t, "client")
	c := newCluster(t, release2)
	c.application("echo")
	c.start(today, c.all...)
	writer, reader := c.client(release2, 1, 100), spawn(t, querier3, c.copyClusterFile(), newClientKey(t))
	writer.more(2)
	c.changeSettings("rules=6", "readers=any", "limits.named_bytes=8KiB")
	c.renew()
	c.waitForEpoch(3)
	c.useQuerier(reader)
	c.rotateKey(2)
	c.changeSettings("auth=client") // a client that stayed in an earlier epoch could no longer write
	c.waitForEpoch(5)
	c.useQuerier(reader)
	writer.more(10)
}

func (c *replicas) changeSettings(settings ...string) {
	c.t.Helper()
	command := []string{"change", "--dir", c.folder(1), "--operator-key", c.operatorKey(), "--yes"}
	today.prime(c.t, append(command, settings...)...)
}

// export returns a new file with the configuration in dir, which a client of the release can load.
func (c *replicas) export(dir string, r *release) string {
	c.t.Helper()
	file := filepath.Join(c.t.TempDir(), config.ClusterFile)
	text := today.prime(c.t, "config", "export", "--dir", dir, "--rules", fmt.Sprint(r.rules))
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
	return file
}

func newClientKey(t *testing.T) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "client.key")
	if _, err := client.CreateKey(file); err != nil {
		t.Fatal(err)
	}
	return file
}

func (c *replicas) copyClusterFile() string {
	return filepath.Join(c.copyFiles(config.ClusterFile), config.ClusterFile)
}

func (c *replicas) copyTrustAnchor() string { return c.copyFiles(config.ClusterFile, "operators.toml") }

// copyFiles returns a new directory with copies of some files of r1.
func (c *replicas) copyFiles(names ...string) string {
	dir := c.t.TempDir()
	for _, name := range names {
		text, err := os.ReadFile(filepath.Join(c.folder(1), name))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), text, 0o600)
		}
		if err != nil {
			c.t.Fatal(err)
		}
	}
	return dir
}

// useQuerier has a querier write and read, and verifies its receipt. It returns the receipt's path.
func (c *replicas) useQuerier(p *proctest.Process) string {
	c.t.Helper()
	file := filepath.Join(c.t.TempDir(), "receipt.json")
	fmt.Fprintln(p.Stdin, file)
	p.WaitLine(file)
	today.prime(c.t, "verify", "--dir", c.folder(1), file)
	return file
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

func (c *replicas) waitForEpoch(epoch uint32) {
	c.t.Helper()
	for _, id := range c.all {
		wait.Until(c.t, fmt.Sprintf("r%d to enter epoch %d", id, epoch), func() bool { return c.status(id).Epoch == epoch })
	}
}
