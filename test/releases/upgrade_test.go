package releases

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sys/health"
)

// formerDefaults are the flags of prime init for the access settings that releases up to 8 chose by default.
var formerDefaults = []string{"--replicas-submit", "--clients", "any", "--auth", "replica"}

// TestUpgrade: a rolling upgrade from the latest release, a reconfiguration and the downgrade of a replica, all under
// load, lose no acknowledged update. Checkpoints are frequent, so that replicas of both releases compare theirs.
func TestUpgrade(t *testing.T) {
	for name, x := range map[string]struct {
		creator     *release
		flags       []string
		client      *release
		reconfigure bool // under rules 1, every reconfiguration raises the rules
	}{
		"default":         {latest, nil, latest, true},
		"former defaults": {latest, formerDefaults, today, true},
		"rules 1":         {release8, []string{"--rules", "1"}, latest, false}, // later releases cannot create it
	} {
		t.Run(name, func(t *testing.T) {
			upgradeAndDowngrade(t, newCluster(t, x.creator, x.flags...), x.client, x.reconfigure)
		})
	}
}

func upgradeAndDowngrade(t *testing.T, c *replicas, submitting *release, reconfigure bool) {
	c.Set("checkpoint_ordinals", "64") // the smallest valid value
	c.start(latest, c.IDs...)
	client := c.client(submitting, 4, 100)
	client.more(50)
	c.roll(client, c.IDs...)
	if reconfigure {
		c.Change(c.DirOf(1), "limits.sessions=20000").Must()
		c.WaitEpoch(2, c.IDs...)
	}
	client.more(20)
	c.check(client.updates())

	// The cluster still has the protocol version of the old release, so a downgrade is possible.
	c.Stop(2)
	c.downgrade(2)
	c.reach(2, c.status(1).Ordinal)
	if epoch, want := c.status(2).Epoch, c.status(1).Epoch; epoch != want {
		t.Fatalf("%s resumed in epoch %d, want %d", latest.name, epoch, want)
	}
	client.more(20)
	c.roll(client, 2)
	c.finishUpgrade(client)
}

// downgrade starts a stopped replica with the latest release, as the manual says. Without the export, that release must
// refuse the checkpoints, instead of concluding that it has lost its state.
func (c *replicas) downgrade(id int) {
	c.t.Helper()
	if blocks, _ := os.ReadDir(filepath.Join(c.DirOf(id), "checkpoints", "blocks")); len(blocks) > 0 {
		c.spawn(latest, id)
		if p := c.Procs[id]; p.WaitExit() == 0 || !strings.Contains(p.Output(), "it has format 2") {
			c.t.Fatalf("%s has not refused the new checkpoints:\n%s", latest.name, p.Output())
		}
		delete(c.Procs, id)
	}
	today.prime(c.t, "downgrade", "--dir", c.DirOf(id))
	c.start(latest, id)
}

// TestSecureAfterUpgrade: after a rolling upgrade, a cluster with the former defaults warns that a replica can forge
// updates, and stays ready. The command in the warning secures it. A client of the latest release submits all the time,
// and none of its updates is lost or repeated.
//
//make:test-programs
func TestSecureAfterUpgrade(t *testing.T) {
	c := newCluster(t, latest, formerDefaults...)
	c.start(latest, c.IDs...)
	operator := t.TempDir()
	public := latest.prime(t, "clients", "keygen", c.ClientKey())
	if err := os.WriteFile(filepath.Join(operator, "clients.txt"), []byte(public), 0o600); err != nil {
		t.Fatal(err)
	}
	client := c.client(latest, 4, 100)
	client.more(50)
	c.roll(client, c.IDs...)
	for _, id := range c.IDs {
		c.waitForWarning(id, true)
	}
	today.prime(t, "status", "--dir", c.Dir, "--wait", "--timeout", patience.String())
	unlisted := filepath.Join(operator, "unlisted.key")
	today.prime(t, "clients", "keygen", unlisted)
	forgeries := []string{"submit --dir " + c.DirOf(1) + " x", "submit --dir " + c.Dir + " --key " + unlisted + " x"}
	for _, command := range forgeries {
		today.prime(t, strings.Fields(command)...)
	}

	warning := c.waitForWarning(1, true)
	_, command, found := strings.Cut(warning, "run: prime ")
	if !found {
		t.Fatalf("the warning names no command: %s", warning)
	}
	secure := exec.CommandContext(t.Context(), "sh", "-c", `"$0" `+command+" --yes", today.program(t, "prime"))
	secure.Dir = operator
	proctest.Run(t, secure).Must()
	c.WaitEpoch(2, c.IDs...)
	client.more(50)
	for _, id := range c.IDs {
		c.waitForWarning(id, false)
		if cfg, err := config.Load(c.DirOf(id)); err != nil || !cfg.Cluster.IsSecure() {
			t.Errorf("r%d is not secure: %v", id, err)
		}
	}
	for _, command := range forgeries {
		if code := today.code(t, command); code != 1 {
			t.Errorf("prime %s: exit code %d, want a refusal", command, code)
		}
	}
	acknowledged := client.end()
	c.check(acknowledged)
	t.Logf("%d updates were acknowledged and checked; longest pause: %v", len(acknowledged), longestGap(acknowledged))
}

// waitForWarning waits until a replica is ready, and has or lacks a warning about forged updates. It returns the text.
func (c *replicas) waitForWarning(id int, want bool) (text string) {
	c.t.Helper()
	wait.For(c.t, func() error {
		type trouble struct{ Name, Text string }
		s := proctest.Decode[struct {
			Health   struct{ Condition string }
			Troubles []trouble
		}](c.t, c.Status(c.DirOf(id), "--json"))
		i := slices.IndexFunc(s.Troubles, func(w trouble) bool {
			return w.Name == health.Forgeable || w.Name == health.ReplicasSubmit
		})
		if s.Health.Condition != "ok" || (i >= 0) != want {
			return fmt.Errorf("r%d has %+v; want it ready, with a warning: %t", id, s, want)
		}
		if want {
			text = s.Troubles[i].Text
		}
		return nil
	})
	return text
}

// roll restarts replicas with the current version, one at a time, while a client submits updates.
func (c *replicas) roll(client *submitter, ids ...int) {
	c.t.Helper()
	for _, id := range ids {
		c.Stop(id)
		client.more(20)
		c.start(today, id)
		c.reach(id, c.status(id%len(c.IDs)+1).Ordinal)
		client.more(20)
	}
}

// finishUpgrade changes the cluster to the newest rules under load, and checks every acknowledged update,
// including the earlier ones of other clients.
func (c *replicas) finishUpgrade(client *submitter, earlier ...update) {
	c.t.Helper()
	c.renew()
	client.more(50)
	acknowledged := client.end()
	c.check(append(earlier, acknowledged...))
	for _, id := range c.IDs {
		cfg, err := config.Load(c.DirOf(id))
		if err != nil {
			c.t.Fatal(err)
		}
		if cfg.Cluster.Rules != config.NewestRules {
			c.t.Errorf("r%d has rules %d, want %d", id, cfg.Cluster.Rules, config.NewestRules)
		}
	}
	c.t.Logf("%d updates were acknowledged and checked; longest pause: %v", len(acknowledged), longestGap(acknowledged))
}
