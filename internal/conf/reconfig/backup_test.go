package reconfig_test

import (
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// restoring is a change with which a cluster begins with the backup of another one.
func restoring(made config.Cluster) reconfig.Change {
	c := emergency(made)
	c.Survivors.Backup = &reconfig.Backup{Cluster: [32]byte{7}, Time: until.Add(-time.Hour)}
	return c
}

// TestWhatABackupBegins: operators sign from where and when it is. It begins their new cluster, and ends no epoch.
func TestWhatABackupBegins(t *testing.T) {
	t.Parallel()
	made, who := cluster(t, 1, 0), operators(1, "alice")
	d := document(t, restoring(made), "alice")
	if err := d.CheckRestores(made, who); err != nil || !d.Began(d.Change.Next, who) {
		t.Error(err)
	}
	named(t, "a cluster that runs", d.Check(made, who), "survivors.backup: a backup can only start a new cluster")
	named(t, "other operators", d.CheckRestores(made, operators(1, "bob")), "operators: ")
	named(t, "no backup", document(t, emergency(made), "alice").CheckRestores(made, who), "survivors.backup: ")
	other := cluster(t, 1, 0)
	rekey(&other, "x", 2)
	named(t, "other replicas", d.CheckRestores(other, who), "next.replica: ")
	other.ID[0]++
	named(t, "another cluster", d.CheckRestores(other, who), "cluster: ")
	d.Change.Survivors.Backup.Time = until
	named(t, "another time", d.CheckSigned(who), "signatures[1]: ")
}

// TestRestoredIsRemembered: also when the change that says it has made room for later ones.
func TestRestoredIsRemembered(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	chain := open(t, dir)
	reconfig.Shrink(chain, 1)
	d := document(t, restoring(cluster(t, 1, 0)), "alice")
	want := *d.Restored()
	for range 18 {
		if err := chain.Begin(d); err != nil {
			t.Fatal(err)
		}
		running := d.Change.Next
		running.Survivors = [32]byte{}
		c := next(running)
		c.Before = d.Change.Next.Digest()
		d = document(t, c, "alice")
	}
	for _, c := range []*reconfig.Chain{chain, open(t, dir)} {
		if got := c.Restored(); got == nil || *got != want || c.After(0)[0].Restored() != nil {
			t.Errorf("%+v, want %+v", got, want)
		}
	}
}

// TestEpochOfSurvivorsIsNotTheFirst: a folder that was put back from copies does not begin an order of its own there.
func TestEpochOfSurvivorsIsNotTheFirst(t *testing.T) {
	t.Parallel()
	cfg := config.Config{Dir: t.TempDir(), Cluster: document(t, restoring(cluster(t, 1, 0))).Change.Next}
	if first := reconfig.FirstEpoch(cfg, open(t, cfg.Dir)); first != 1 {
		t.Errorf("the stream began in epoch %d", first)
	}
}
