package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/byzantine"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sim/attack"
	"github.com/primebft/prime/internal/sim/vtime"
)

// identityOnly leaves in a replica's folder what a copy of its keys has: the disk was lost.
func (r *resident) identityOnly(tb testing.TB) {
	tb.Helper()
	files, err := os.ReadDir(r.dir)
	if err != nil {
		tb.Fatal(err)
	}
	for _, f := range files {
		if slices.Contains([]string{config.ClusterFile, config.NodeFile, config.KeyFile}, f.Name()) {
			continue
		}
		if err := os.RemoveAll(filepath.Join(r.dir, f.Name())); err != nil {
			tb.Fatal(err)
		}
	}
}

// TestDiskIsLost: a replica whose folder is empty but for its keys comes back by itself, with a new key and
// the others' state, while updates come: with three correct others, and with four and a faulty one that says
// nothing.
func TestDiskIsLost(t *testing.T) {
	skipIfShort(t)
	vtime.Run(t, "n=4", func(t *testing.T) {
		diskIsLost(t, 0, "")
	})
	vtime.Run(t, "n=6", func(t *testing.T) {
		often(t)
		diskIsLost(t, 1, "mute")
	})
}

func diskIsLost(t *testing.T, k int, does string) {
	p := newPlan(t, 1, k, replicasSubmit) // a replica remains the same client with its new key
	if k > 0 {                            // a cluster without operators can do it, too
		p.newOperators(t)
	}
	var all []*resident
	for i := range p.group.N() {
		name := fmt.Sprint("r", i+1)
		r := &resident{name: name, dir: filepath.Join(p.dir, name), peers: p.peers[i], clients: p.clients[i]}
		if does != "" && i+1 == p.group.N() {
			r.wrap = behaves(t, does)
		}
		r.open(t)
		all = append(all, r)
	}
	testcluster.WaitRunning(t, all...)
	mustSubmit(t, all[1].Replica, "before", 5)
	if err := all[1].Close(); err != nil {
		t.Fatal(err)
	}
	all[1].identityOnly(t)
	updates := submitAt(t, all[0])
	all[1].open(t)
	reachAll(t, all, 2)
	mustSubmit(t, all[1].Replica, "after", 5)
	want := updates.end(t) + 10
	for _, r := range all {
		if r.wrap != nil {
			continue
		}
		if got := r.ledger.wait(within(t), want); got != want {
			t.Errorf("%s has executed %d updates, and %d were submitted", r.name, got, want)
		}
	}
	cfg := p.config(t, 2)
	self, _ := cfg.Cluster.Replica(2)
	if was, err := config.ReadKey(filepath.Join(all[1].dir, config.KeyFile)); err != nil || cfg.Key.Equal(was) ||
		string(self.Identity) != string(self.Permanent()) || !self.PublicKey.Equal(cfg.Key.Public()) {
		t.Errorf("the replica has not got a new key: %v", err)
	}
}

// TestFormerSelfIsNobody: whoever has all that a replica had before its renewal, but for its permanent key,
// has no say in the cluster any more.
func TestFormerSelfIsNobody(t *testing.T) { vtime.Test(t, testFormerSelfIsNobody) }

func testFormerSelfIsNobody(t *testing.T) {
	often(t)
	p := newPlan(t, 1, 0, quick)
	p.newOperators(t)
	all := p.residents(t)
	former := &resident{name: "the former r2", dir: filepath.Join(t.TempDir(), "former")}
	renew := func(epoch uint32) {
		if err := all[1].Close(); err != nil {
			t.Fatal(err)
		}
		former.restore(t, all[1].dir)
		if err := prime.Forget(p.config(t, 2), "a test"); err != nil {
			t.Fatal(err)
		}
		all[1].open(t)
		reachAll(t, all, epoch)
		mustSubmit(t, all[1].Replica, "renewed", 5)
	}
	renew(2)
	renew(3)
	if err := all[1].CloseNow(); err != nil { // whose addresses the former one has
		t.Fatal(err)
	}
	cfg, err := prime.LoadConfig(former.dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(former.dir, config.KeyFile)); err != nil {
		t.Fatal(err)
	}
	if former.Replica, err = prime.Open(cfg, &ledger{}); err != nil {
		t.Fatal(err)
	}
	defer former.CloseNow()
	former.wantRemoved(t)
	all[1].open(t)
	mustSubmit(t, all[1].Replica, "after", 5)
}

// TestDiskIsLostAgain: the permanent key and the first cluster.toml are enough, however often the replica has
// had another key since. Its former folder, put back, is enough, too.
func TestDiskIsLostAgain(t *testing.T) { vtime.Test(t, testDiskIsLostAgain) }

func testDiskIsLostAgain(t *testing.T) {
	often(t)
	p := newPlan(t, 1, 0, quick)
	p.newOperators(t)
	all := p.residents(t)
	backup := filepath.Join(t.TempDir(), "backup")
	mustSubmit(t, all[1].Replica, "before", 5) // otherwise it has nothing to forget
	if err := all[1].Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(backup, os.DirFS(all[1].dir)); err != nil {
		t.Fatal(err)
	}
	all[1].identityOnly(t)
	all[1].open(t)
	reachAll(t, all, 2)
	for epoch, again := range []func(){
		func() { all[1].identityOnly(t) },
		func() { all[1].restore(t, backup) },
	} {
		mustSubmit(t, all[1].Replica, "again", 5)
		if err := all[1].Close(); err != nil {
			t.Fatal(err)
		}
		again()
		all[1].open(t)
		reachAll(t, all, uint32(epoch)+3)
	}
	mustSubmit(t, all[1].Replica, "after", 5)
}

// restore puts back a replica's folder from a copy.
func (r *resident) restore(tb testing.TB, from string) {
	tb.Helper()
	if err := errors.Join(os.RemoveAll(r.dir), os.CopyFS(r.dir, os.DirFS(from)),
		r.lock()); err != nil {
		tb.Fatal(err)
	}
}

// lock gives the keys in a folder that was copied the mode that they had.
func (r *resident) lock() error {
	keys, err := filepath.Glob(filepath.Join(r.dir, "*.key"))
	for _, key := range keys {
		err = errors.Join(err, os.Chmod(key, 0o600))
	}
	return err
}

// behaves makes a replica misbehave.
func behaves(tb testing.TB, name string) node.Wrap {
	tb.Helper()
	b, ok := attack.Named(name)
	if !ok {
		tb.Fatalf("there is no attack %q", name)
	}
	var does byzantine.Switch
	does.Set(b, 0)
	return does.Wrap
}

// TestEphemeralReplicaComesBack: a replica that remembered nothing can start again as a durable one, with a
// new key.
func TestEphemeralReplicaComesBack(t *testing.T) { vtime.Test(t, testEphemeralReplicaComesBack) }

func testEphemeralReplicaComesBack(t *testing.T) {
	often(t)
	p := newPlan(t, 1, 0, quick)
	mode := func(m config.StorageMode) {
		cfg := p.config(t, 2)
		cfg.Node.Storage.Mode = m
		if err := os.WriteFile(filepath.Join(cfg.Dir, config.NodeFile), cfg.Node.Encode(), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	mode(config.StorageEphemeral)
	all := p.residents(t)
	mustSubmit(t, all[1].Replica, "ephemeral", 5)
	if err := all[1].Close(); err != nil {
		t.Fatal(err)
	}
	mode(config.StorageDurable)
	for range 2 { // the second time it remembers
		all[1].open(t)
		reachAll(t, all, 2)
		mustSubmit(t, all[1].Replica, "durable", 5)
		if err := all[1].Close(); err != nil {
			t.Fatal(err)
		}
	}
}
