package releases

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/lab/wait"
)

// newRelease3Cluster creates a cluster of four with release 3. Both versions are built first, so that no build runs
// under load.
func newRelease3Cluster(t *testing.T) *replicas {
	t.Helper()
	today.need(t)
	return newCluster(t, release3)
}

// embed runs the replicas in a program whose application has no snapshots, with or without prime.WithTransport.
func (c *replicas) embed(ownTransport bool) {
	c.t.Helper()
	c.program, c.more = []string{"replica"}, map[int][]string{}
	c.application("echo")
	if ownTransport {
		for _, id := range c.IDs {
			c.more[id] = []string{"own-transport"}
		}
	}
}

// TestEphemeralReplicaOfRelease3: such a replica cannot restart as it is, so it returns as a durable replica with a new
// session key.
func TestEphemeralReplicaOfRelease3(t *testing.T) {
	const ephemeral = 4
	c := newRelease3Cluster(t)
	c.SetIn(c.DirOf(ephemeral), "mode", `"ephemeral"`)
	c.start(release3, c.IDs...)
	old := c.client(release3, 4, 100)
	old.more(50)
	acknowledged := old.end()
	c.Stop(c.IDs...)

	c.SetIn(c.DirOf(ephemeral), "mode", `"durable"`)
	c.start(today, 1, 2, 3)
	c.Start(ephemeral)
	if epoch := c.status(ephemeral).Epoch; epoch != 2 {
		t.Fatalf("r%d is ready in epoch %d, want a new key in epoch 2", ephemeral, epoch)
	}
	c.finishUpgrade(c.client(today, 4, 100), acknowledged...)
}

// TestRostersAfterRelease5: release 5 signed no rosters. The upgraded replicas sign that of their current epoch.
func TestRostersAfterRelease5(t *testing.T) {
	c := newCluster(t, release5)
	first := c.Config(c.DirOf(1))
	c.start(release5, c.IDs...)
	release5.prime(t, "change", "--dir", c.Dir, "--operator-key", c.OperatorKey(), "--yes", "limits.sessions=20000")
	c.WaitEpoch(2, c.IDs...)
	c.Stop(c.IDs...)
	c.start(today, c.IDs...)
	anchor := succession.RosterOf(&first)
	for _, id := range c.IDs {
		wait.For(t, func() error {
			store, err := succession.OpenStore(c.DirOf(id), first.ID)
			if err != nil {
				return err
			}
			signed, _ := store.At(2)
			if _, err := anchor.Next(signed); err != nil {
				return fmt.Errorf("r%d: %w", id, err)
			}
			return nil
		})
	}
}

// TestForcedChangeAfterUpgrade forces a reconfiguration with one survivor, on directories and with a change file of an
// earlier release, and brings back an absent replica. A file of release 5 has no completion, so it is submitted twice.
func TestForcedChangeAfterUpgrade(t *testing.T) {
	for old, flags := range map[*release][]string{release5: nil, release8: nil, latest: {"--replicas-submit"}} {
		t.Run(old.name, func(t *testing.T) {
			c := newCluster(t, old, flags...)
			c.start(old, c.IDs...)
			c.reach(2, c.submit(1, "kept").Ordinal)
			c.Kill(c.IDs[1:]...)
			file := filepath.Join(t.TempDir(), "change.json")
			change := []string{"change", "--survivors", "--from=r1", "--absent=r2,r3", "--out", file, "--dir", c.Dir,
				"--yes", "--operator-key", c.OperatorKey()}
			if old == latest { // earlier releases lowered f by themselves
				change = append(change, "f=0")
			}
			old.prime(t, change...)
			c.Stop(1)
			c.Spawn(1)
			c.someone("finished replaying")
			today.prime(t, "change", "submit", "--dir", c.Dir, "--yes", file)
			c.Spawn(2)
			if old == release5 {
				wait.Until(t, "r2 to respond", func() bool { return c.state(2) != "" })
				today.prime(t, "change", "submit", "--dir", c.Dir, "--yes", file)
			}
			c.ready(2)
			c.WaitEpoch(2, 2)
			if c.reach(2, c.submit(1, "after").Ordinal); c.status(2).Delivered != 2 {
				t.Errorf("r2 has %+v, want two updates", c.status(2))
			}
		})
	}
}
